package source

// Bookmarks, planned failovers and verification need the disks at one instant. In a captured group
// each of them takes a cut of its own.

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/disk/capture"
	"github.com/redoubt-dr/redoubt/ship"
)

const (
	// cutTries is how many cuts a bookmark or a planned failover takes before it gives up.
	cutTries = 5
	// cutCatchUp is how long a verification keeps a cut open for the secondary site to receive it.
	cutCatchUp = 2 * time.Second
	// verifyCutPause is how much of its pauses a scheduled pass saves up within a cut, so that it needs few.
	verifyCutPause = time.Minute
)

// pointWithRetries is pointInTurn with retries, for an operator who is waiting.
func (c *capturer) pointWithRetries(ctx context.Context, steps cutSteps) (err error) {
	for try := 1; ; try++ {
		err = c.pointInTurn(ctx, steps)
		if transient := errors.Is(err, redoubt.ErrUnavailable) || errors.Is(err, capture.ErrBusy); !transient || try == cutTries {
			return err
		}
		if uptime.Sleep(ctx, cutRest) != nil {
			return err
		}
	}
}

// mark takes a cut and places b on it. For an application-consistent bookmark the guest is frozen
// only while the cut is opened.
func (k *capturedKind) mark(ctx context.Context, b redoubt.Bookmark) (out Bookmarked, err error) {
	release, err := k.take(ctx)
	if err != nil {
		return out, err
	}
	defer release()
	steps := cutSteps{journaled: func(capture.Cut) error {
		hooks, doubt := out.Hooks, out.Hooks.Doubt()
		b.App = b.App && doubt == nil
		out, err = k.group.bookmarks.place(ctx, b, nil)
		out.Hooks, out.Why = hooks, doubt
		return err
	}}
	if !b.App {
		err = k.pointWithRetries(ctx, steps)
		return out, err
	}
	// There is only one try with the guest frozen, so as little as possible is left for it.
	if err := errors.Join(k.pointWithRetries(ctx, cutSteps{}), k.rest(ctx)); err != nil {
		return out, err
	}
	frozen, hooks, err := k.group.bookmarks.freezer.Freeze(ctx, b.Name)
	if err != nil {
		return Bookmarked{Hooks: hooks}, err
	}
	thaw := sync.OnceFunc(func() { out.Hooks = frozen.Thaw() })
	defer thaw()
	steps.opened = func() error {
		defer thaw()
		return frozen.Check()
	}
	err = k.pointInTurn(ctx, steps)
	return out, err
}

// stop is for a machine that has shut down. Its last cut is the group's last write.
func (k *capturedKind) stop(ctx context.Context, o *ship.JobOrder) (*ship.JobReport, error) {
	sp := k.group.stopper
	release, err := k.take(ctx)
	if err != nil {
		return nil, err
	}
	defer release()
	err = k.pointWithRetries(ctx, cutSteps{journaled: func(cut capture.Cut) error {
		gone, err := sp.tenant().Leave(o.ID)
		if err == nil && !gone {
			err = obstacle("the VM was started again, or its last snapshot took too long")
		}
		if err == nil {
			// The definition may have been written since the cut's baseline.
			err = sp.stopClients(o, nil, k.appendBaseline, func(s *stopped) error { return k.checkProof(cut, s) })
		}
		if err != nil {
			return err
		}
		// No start is allowed from here on. One that came just before has changed the disks.
		if err := cut.Check(); err != nil {
			return errors.Join(err, sp.resume(o.ID, false))
		}
		return nil
	}})
	if _, held := sp.authority.stopped(); !held {
		return nil, err
	}
	return sp.report()
}

// compare takes a cut at a writer, and compares parts of a pass for as long as the cut may stay open.
func (k *capturedKind) compare(a *attempt) (wait time.Duration, err error) {
	v := k.verify
	if !v.readsCuts() {
		return v.compareOnce(a, nil)
	}
	k.awaitLastPoint(a.ctx)
	err = k.point(a.ctx, cutSteps{journaled: func(cut capture.Cut) error {
		for {
			pause, err := v.compareOnce(a, &reading{capturer: k.capturer, cut: cut})
			if err != nil || !v.underWay(a.pass) {
				wait = 0
				return err
			}
			if wait += pause; wait >= verifyCutPause || isClosed(cut.Yield()) {
				return nil
			}
		}
	}})
	if errors.Is(err, capture.ErrBusy) {
		err = unavailable(err)
	}
	if a.pass.Kind == passHeal && err == nil && v.healedAny() {
		_ = k.point(a.ctx, cutSteps{}) // It only saves the wait for the next regular cut.
	}
	return wait, err
}

func (v *verifier) underWay(p *pass) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.state.Pass == p || p.Kind == passHeal && !v.healing.sweep.Done
}
