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
	"github.com/redoubt-dr/redoubt/internal/capture"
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

// markCut takes a cut and places b on it. For an application-consistent bookmark the guest is frozen
// only while the cut is opened.
func (bm *bookmarks) markCut(ctx context.Context, b redoubt.Bookmark) (out Bookmarked, err error) {
	release, err := bm.capture.take(ctx)
	if err != nil {
		return out, err
	}
	defer release()
	steps := cutSteps{journaled: func(capture.Cut) error {
		hooks := out.Hooks
		out, err = bm.place(ctx, b, nil)
		out.Hooks = hooks
		return err
	}}
	if !b.App {
		err = bm.capture.pointWithRetries(ctx, steps)
		return out, err
	}
	// There is only one try with the guest frozen, so as little as possible is left for it.
	if err := errors.Join(bm.capture.pointWithRetries(ctx, cutSteps{}), bm.capture.rest(ctx)); err != nil {
		return out, err
	}
	frozen, hooks, err := bm.freezer.Freeze(ctx, b.Name)
	if err != nil {
		return Bookmarked{Hooks: hooks}, err
	}
	thaw := sync.OnceFunc(func() { out.Hooks = frozen.Thaw() })
	defer thaw()
	steps.opened = func() error {
		defer thaw()
		return frozen.Check()
	}
	err = bm.capture.pointInTurn(ctx, steps)
	return out, err
}

// stopAtCut is stop for a machine that has shut down. Its last cut is the group's last write.
func (sp *stopper) stopAtCut(ctx context.Context, o *ship.JobOrder) (*ship.JobReport, error) {
	release, err := sp.capture.take(ctx)
	if err != nil {
		return nil, err
	}
	defer release()
	err = sp.capture.pointWithRetries(ctx, cutSteps{journaled: func(cut capture.Cut) error {
		gone, err := sp.tenant().Leave(o.ID)
		if err == nil && !gone {
			err = obstacle("the VM was started again, or its last snapshot took too long")
		}
		if err == nil {
			err = sp.stopClients(stopped{Job: o.ID, Epoch: sp.authority.Role().Epoch, Limit: o.Limit})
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

// readsCuts reports whether the disks can be read only while a cut is open.
func (v *verifier) readsCuts() bool { return v.captured() && v.authority.Role().Mode == ModeWriter }

// compareInCut takes a cut, and compares parts of a pass for as long as the cut may stay open.
func (v *verifier) compareInCut(a *attempt) (wait time.Duration, err error) {
	err = v.capture.point(a.ctx, cutSteps{journaled: func(cut capture.Cut) error {
		for {
			pause, err := v.compareOnce(a)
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
	return wait, err
}

func (v *verifier) underWay(p *pass) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.state.Pass == p
}
