package source

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/compare"
	"github.com/redoubt-dr/redoubt/internal/disk/trust"
)

// A pass skips the blocks that clients keep writing to. They are not proven, so they stay on a
// list and are tried again between passes.

const (
	// maxSkipped bounds the list, which is part of a state of at most 64 KiB.
	maxSkipped = 400
	// The pause between two tries is at least skippedPause, and longer if they would
	// otherwise read more than skippedRate bytes a second.
	skippedPause = 30 * time.Second
	skippedRate  = 256 << 10
)

// noteSkipped adds blocks to the list.
func (v *verifier) noteSkipped(skipped []compare.DiskExtent) error {
	v.mu.Lock()
	defer v.mu.Unlock()
	all := slices.Clone(v.state.Skipped)
	for _, x := range skipped {
		if len(all) < maxSkipped && !slices.Contains(all, x) {
			all = append(all, x)
		}
	}
	if len(all) == len(v.state.Skipped) {
		return nil
	}
	v.skippedAt = v.host.Now().Add(skippedPause)
	return v.changeLocked(func(s *verifyState) { s.Skipped = all })
}

// retrySkippedLocked returns an attempt at the list, or how long to wait, which is at most limit.
func (v *verifier) retrySkippedLocked(ctx context.Context, epoch redoubt.Epoch, limit time.Duration) (*attempt, time.Duration) {
	now := v.host.Now()
	if now.Before(v.skippedAt) {
		return nil, min(limit, verifyIdle, v.skippedAt.Sub(now))
	}
	v.skippedAt = now.Add(skippedPause)
	return v.newAttemptLocked(ctx, &pass{Kind: passSkipped, Epoch: epoch}), 0
}

// compareSkipped compares the blocks on the list, and keeps those that are skipped again.
func (v *verifier) compareSkipped(ctx context.Context, c *compare.Client, o compare.Options) error {
	v.mu.Lock()
	o.Only = v.state.Skipped
	v.mu.Unlock()
	part, err := compare.VerifyPart(ctx, c, o, compare.Place{}, 0)
	if err == nil && part.Differing > 0 {
		err = v.report(trust.SuspectedChange, fmt.Sprintf("%d blocks of 4 KiB that verification had skipped earlier differ between the sites", part.Differing), v.differingDisks(&part.Record)...)
	}
	if err != nil {
		return err
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	v.skippedAt = v.host.Now().Add(max(skippedPause, time.Duration(part.Cost/skippedRate)*time.Second))
	return v.changeLocked(func(s *verifyState) { s.Skipped = part.Skipped[:min(len(part.Skipped), maxSkipped)] })
}
