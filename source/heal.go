package source

// While the secondary site reports that its newest point needs lost data, the verifier sends that data
// again; see compare/heal.go. Each step is an attempt at a pass that is never stored.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/compare"
	"github.com/redoubt-dr/redoubt/internal/disk/trust"
	"github.com/redoubt-dr/redoubt/internal/site/health"
	"github.com/redoubt-dr/redoubt/ship"
)

// healing is the state of the sweeps for one loss. verifier.mu guards it.
type healing struct {
	epoch     redoubt.Epoch
	sweep     compare.Healing
	began     time.Time   // of the sweep
	sent      redoubt.LSN // the next step waits until the secondary site has it
	tries     int         // sweeps and failures so far
	notBefore time.Time
	obstacle  string // why the last sweep could not send everything
}

func asksForHealing(t ship.Trouble) bool { return t.Code == health.Healing.Code }

// noteTroubles is called when the secondary site reports its troubles.
func (v *verifier) noteTroubles(all []ship.Trouble) {
	asked := slices.ContainsFunc(all, asksForHealing)
	if v.healingAsked.Swap(asked) == asked {
		return
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	if a := v.attempt; asked && a != nil && !a.pass.Kind.requested() { // It could not read the lost data.
		a.interrupt()
	}
	v.wake.Ring()
}

// nextHealingLocked returns an attempt at the next step if that is due, or else how long to wait at most.
func (v *verifier) nextHealingLocked(ctx context.Context, role Role) (*attempt, time.Duration) {
	h, now := &v.healing, time.Now()
	asked := v.healingAsked.Load() && role.Mode == ModeWriter
	if !asked || h.epoch != role.Epoch {
		if h.obstacle != "" {
			v.news.Ring()
		}
		*h = healing{epoch: role.Epoch}
	}
	switch {
	case !asked:
		return nil, verifyIdle
	case now.Before(h.notBefore):
		return nil, h.notBefore.Sub(now)
	case v.shipped() < h.sent:
		return nil, ackPoll
	}
	if h.sweep.Done || h.began.IsZero() {
		h.sweep, h.began = compare.Healing{}, now
	}
	return v.newAttemptLocked(ctx, &pass{Kind: passHeal, Epoch: role.Epoch}), 0
}

// postponeHealingLocked is called after a step has failed.
func (v *verifier) postponeHealingLocked(err error) {
	v.healing.tries++
	v.healing.notBefore = time.Now().Add(compare.HealRest(v.healing.tries, 0))
	v.complain("cannot send the data that the secondary site has lost; will retry", "err", err, "hint", redoubt.Hint(err))
}

// mayHealUnchecked reports whether a disk may replace lost data that has no checksum. A crash alone does not forbid that.
func (v *verifier) mayHealUnchecked(id redoubt.DiskID) bool {
	d := v.trust().Disks[id]
	return !d.Damaged && d.Doubt <= trust.Unverified && !v.authority.Role().Replaced
}

// heal takes one step. from is nil unless the disks are read from a cut.
func (v *verifier) heal(ctx context.Context, c *compare.Client, o compare.Options, from *reading) error {
	if err := v.inspect(); err != nil {
		return err
	}
	var sender compare.Rewriter = v.disks
	if from != nil {
		sender = nextCut{from.capturer}
	}
	v.mu.Lock()
	before := v.healing.sweep
	v.mu.Unlock()
	sweep := before
	at, err := sweep.Step(ctx, c, compare.HealOptions{Group: o.Group, UUID: o.UUID, Disks: o.Disks, Writes: o.Writes,
		JournalBytes: v.journal.Stats().MaxBytes, Trusted: v.mayHealUnchecked, Sender: sender})
	if sweep.Unchecked > before.Unchecked { // A change is noticed only after it was made.
		err = errors.Join(err, v.inspect())
		cause := fmt.Sprintf("disk %s may have been changed outside Redoubt while it replaced data that the secondary site had lost", v.diskName(sweep.Disk))
		err = errors.Join(err, v.record(trust.Report{Event: trust.Copied, Copy: trust.Unchecked, After: at, Damage: cause}, sweep.Disk))
	}
	if err == nil && from != nil {
		err = unavailable(from.cut.Check())
	}
	if wrong := sweep.Wrong; err == nil && wrong.Bytes > before.Wrong.Bytes && v.trust().Disks[sweep.Disk].Doubt < trust.Observed {
		err = v.report(trust.ObservedChange, "the disk no longer holds what was written to it: "+wrong.String(), sweep.Disk)
	}
	if err == nil {
		v.noteHealed(sweep, sweep.Sent > before.Sent)
	}
	return err
}

// nextCut has the next cut read a range, as if the machine had written to it. The caller holds turn.
type nextCut struct{ c *capturer }

func (n nextCut) WriteIf(ctx context.Context, d redoubt.DiskID, data []byte, off uint64, allowed func() error) error {
	return n.TrimIf(ctx, d, redoubt.Extent{Off: off, Len: uint64(len(data))}, allowed)
}

func (n nextCut) TrimIf(_ context.Context, d redoubt.DiskID, e redoubt.Extent, _ func() error) error {
	if w := n.c.work[d]; w != nil {
		w.Changed(e)
	}
	return nil
}

// noteHealed records the progress of a step.
func (v *verifier) noteHealed(sweep compare.Healing, sent bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	h := &v.healing
	if h.sweep = sweep; sent {
		h.sent = v.journal.Head().LSN
	}
	if !sweep.Done {
		return
	}
	took := time.Since(h.began)
	if sweep.Sent > 0 {
		v.log.Warn("sent the data again that the secondary site had lost", "bytes", sweep.Sent, "without_checksum", sweep.Unchecked)
		h.tries, took = 0, 0
	}
	h.tries++
	h.notBefore = time.Now().Add(compare.HealRest(h.tries, took))
	if obstacle := v.healObstacle(sweep); obstacle != h.obstacle {
		h.obstacle = obstacle
		v.news.Ring()
	}
}

// healedAny reports whether the present sweep has found anything to send.
func (v *verifier) healedAny() bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.healing.sweep.Sent > 0
}

// healObstacle says why a sweep has left lost data, or returns "". The caller holds mu.
func (v *verifier) healObstacle(sweep compare.Healing) string {
	switch {
	case sweep.Wrong.Bytes > 0:
		return "the host's copy is damaged too, because it does not match the stored checksums: " + sweep.Wrong.String()
	case sweep.Missing.Bytes > 0:
		return "the host cannot read its copy: " + sweep.Missing.String()
	case sweep.Doubted.Bytes > 0:
		return fmt.Sprintf("the host's copy is not trusted (%s), and there is no checksum for %s", cmp.Or(v.state.Trust.Status().Cause, "its image was replaced"), sweep.Doubted)
	}
	return ""
}
