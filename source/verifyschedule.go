package source

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/compare"
	"github.com/redoubt-dr/redoubt/internal/base/backoff"
	"github.com/redoubt-dr/redoubt/internal/base/throttle"
	"github.com/redoubt-dr/redoubt/internal/disk/trust"
	"github.com/redoubt-dr/redoubt/internal/disk/verifyschedule"
)

const (
	// requestTries is how often a requested pass is tried when the secondary is unavailable.
	requestTries = 5
	// maxVerifyRetry is the longest pause after a failure to begin a pass or to inform the secondary.
	maxVerifyRetry = 30 * time.Second
	verifyIdle     = verifyschedule.Idle
)

// verifyLimits bound what the automatic passes of all groups of a host do at the same time.
// Together they stay within the four connections that a master target allows a host.
type verifyLimits struct {
	scheduled, quick, standing gate
	pacer                      verifyschedule.Pacer
	spare                      *throttle.Spare // for all comparisons without a rate, including resynchronisations
}

func newVerifyLimits() *verifyLimits {
	return &verifyLimits{scheduled: make(gate, 1), quick: make(gate, 2), standing: make(gate, 1), spare: throttle.NewSpare(throttle.ReadUsage)}
}

// gate is a semaphore.
type gate chan struct{}

func (g gate) do(ctx context.Context, fn func() error) error {
	select {
	case g <- struct{}{}:
		defer func() { <-g }()
		return fn()
	case <-ctx.Done():
		return ctx.Err()
	}
}

// pause returns how long a scheduled pass waits after a part that has just ended.
func (l *verifyLimits) pause(cost uint64, took, allowed time.Duration) time.Duration {
	return l.pacer.Pause(time.Now(), cost, took, allowed)
}

// run runs passes when they are due and keeps the secondary informed, until the mode ends.
func (v *verifier) run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { v.tellStandings(ctx) })
	var failed *pass
	failures := 0
	for ctx.Err() == nil {
		settings := v.settings()
		a, wait := v.nextAttempt(ctx)
		if a != nil {
			if a.pass != failed {
				failures = 0
			}
			var err error
			if wait, err = v.work(a); err != nil {
				failed, failures = a.pass, failures+1
				wait = v.noteFailure(a.pass, err, failures)
			} else if v.readsCuts() { // every pass has many attempts
				failures = 0
			}
		}
		select {
		case <-time.After(wait):
		case <-v.wake:
		case <-settings.replaced:
			v.news.Ring()
		case <-ctx.Done():
		}
	}
}

// nextAttempt begins a pass if one is due. It returns an attempt at the pass under way, or how
// long to wait before it is asked again.
func (v *verifier) nextAttempt(ctx context.Context) (*attempt, time.Duration) {
	role, obstacle := v.authority.Role(), v.cannotCompare()
	replicating := obstacle == nil && v.replicating(role)
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.suspended {
		return nil, verifyIdle
	}
	if p := v.state.Pass; p != nil && p.Epoch != role.Epoch {
		v.abandonLocked(&redoubt.Error{Op: "verify group", Object: string(v.cfg.Name), Err: fmt.Errorf("a new epoch (%d) began during the operation: %w", role.Epoch, redoubt.ErrState), Hint: "run redoubt verify again"})
	}
	if p := v.state.Pass; p != nil && p.Kind.requested() {
		if obstacle == nil {
			return v.newAttemptLocked(ctx, p), 0
		}
		v.abandonLocked(obstacle)
	}
	healIn := verifyIdle
	if replicating {
		var a *attempt
		if a, healIn = v.nextHealingLocked(ctx, role); a != nil {
			return a, 0
		}
	}
	// Other passes would fail at the lost data. If a doubt prevents the healing, stored sums may still settle it.
	if v.healingAsked.Load() && role.Mode == ModeWriter && v.healing.obstacle == "" {
		return nil, min(healIn, retryAfter)
	}
	kind, wait := v.dueLocked(role)
	mayRun := replicating && !v.host.Now().Before(v.notBefore)
	switch {
	case wait > 0 && len(v.state.Skipped) > 0 && mayRun:
		return v.retrySkippedLocked(ctx, role.Epoch, wait)
	case wait > 0:
		return nil, min(wait, verifyIdle)
	case !replicating:
		return nil, retryAfter
	case v.state.Pass == nil || v.state.Pass.Kind != kind:
		if err := v.beginLocked(kind, role.Epoch); err != nil {
			v.st.Obstacle = err
			return nil, maxVerifyRetry
		}
	}
	return v.newAttemptLocked(ctx, v.state.Pass), 0
}

// replicating reports whether the secondary has, or is about to have, what the disks hold.
// Automatic passes wait for that.
func (v *verifier) replicating(role Role) bool {
	if role.Mode != ModeWriter {
		return true
	}
	_, overflowed := v.journal.Gap()
	return v.contact.stream().Connected && !overflowed && v.authority.identity().added() == ""
}

// dueLocked returns the kind of the next automatic pass and the time until it is due.
func (v *verifier) dueLocked(role Role) (passKind, time.Duration) {
	s, last, every := &v.state, v.st.Last, v.settings().VerifyEvery
	if v.cfg.Server && role.Mode == ModeReplica { // A rescue system has just read all data.
		every = 0
	}
	plan := verifyschedule.State{Every: every, UnderWay: s.Pass != nil, Urgent: s.needsQuickPass(), NotBefore: v.notBefore}
	// A new epoch is a failback, a resynchronisation or a new history: it needs a proof of its own.
	if last != nil && last.At.Epoch != role.Epoch {
		plan.Urgent = plan.Urgent || every > 0 || last.Differing > 0
	}
	if s.FullFinished != 0 {
		plan.Began, plan.Finished = time.Unix(0, s.FullSince.Began), time.Unix(0, s.FullFinished)
	}
	wait, urgent := plan.Next(v.host.Now())
	if urgent {
		return passQuick, wait
	}
	return passScheduled, wait
}

// needsQuickPass reports whether a quick pass is owed or under way, or would settle a doubt.
func (s *verifyState) needsQuickPass() bool {
	underWay := s.Pass != nil && s.Pass.Kind == passQuick
	return s.Owed || underWay || s.Trust.AwaitsVerification()
}

// noteFailure records why an attempt failed and returns the pause before the next one.
func (v *verifier) noteFailure(p *pass, err error, failures int) time.Duration {
	v.mu.Lock()
	defer v.mu.Unlock()
	transient := errors.Is(err, redoubt.ErrUnavailable) || errors.Is(err, redoubt.ErrGap) || errors.Is(err, errDisksChanged)
	switch {
	case p.Kind == passHeal:
		v.postponeHealingLocked(err)
		return 0
	case v.state.Pass != p:
		return 0
	case p.Kind.requested() && (!transient || failures >= requestTries):
		v.abandonLocked(err)
		return 0
	case p.Kind.requested():
		v.log.Warn("restarting the comparison with the secondary site after an error", "err", err, "hint", redoubt.Hint(err))
		return retryAfter
	}
	if v.st.Obstacle = err; failures >= requestTries {
		v.complain("verification cannot continue; will retry", "err", err, "hint", redoubt.Hint(err))
	}
	return verifyschedule.HostRetry.After(failures)
}

// tellStandings sends the standing to the secondary whenever it may have changed, or the secondary
// may have lost it, until ctx is done.
func (v *verifier) tellStandings(ctx context.Context) {
	if v.host.DialCompare == nil {
		return
	}
	for v.news.Wait(ctx, nil) {
		for retry := (backoff.Delay{Min: 50 * time.Millisecond, Max: maxVerifyRetry}); ctx.Err() == nil; {
			err := v.host.verifying.standing.do(ctx, func() error { return v.tellStanding(ctx) })
			if err == nil {
				break
			}
			select {
			case <-time.After(retry.Next()):
			case <-v.news: // such as a new connection
				retry.Reset()
			case <-ctx.Done():
			}
		}
	}
}

// accepted reports whether the secondary takes this host for the group's source. A clone, or a host
// that was restored, must not replace what the real source has said. The answer to a probe does not
// show that, so a stream must be open, unless replication is paused.
func (v *verifier) accepted() bool {
	if w := v.contact.heard().welcome; w == nil || w.Refused() || w.Lost != "" {
		return false
	}
	if mode := v.authority.Role().Mode; mode != ModeWriter {
		return mode == ModeReplica
	}
	hold := v.authority.held()
	return v.contact.stream().Connected || !hold.none()
}

func (v *verifier) tellStanding(ctx context.Context) error {
	if err := v.warnOfOlderJournal(); err != nil {
		return err
	}
	st := v.status()
	every := v.settings().VerifyEvery
	v.mu.Lock()
	t, accepted, resumed := v.state.Trust, v.state.Accepted, !v.state.Resumed.IsZero()
	cannotHeal := v.healing.obstacle
	v.mu.Unlock()
	standing := compare.Standing{Last: st.Last, Trust: t.Status(), Suspicion: t.Warning(), Uncompared: t.Worst().Doubt == trust.Observed, Accepted: accepted, Every: &every, CannotHeal: cannotHeal}
	if !st.Full.IsZero() {
		standing.Full = st.Full.UnixNano()
	}
	if !st.Overdue.IsZero() {
		standing.Overdue = st.Overdue.UnixNano()
	}
	if begun := st.Last != nil || st.Background || resumed || cannotHeal != ""; !begun && standing.Suspicion == "" && every > 0 {
		return nil // the first pass will signal
	}
	if !v.accepted() {
		return redoubt.ErrDenied
	}
	c, err := v.contact.dialCompare(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	if _, err := c.Open(compare.Ask{Group: v.cfg.Name, UUID: v.authority.uuid(), Torn: true}); err != nil {
		return err
	}
	kept, err := c.Tell(standing)
	if err != nil || kept == "" {
		return err
	}
	damage := trust.Status{}.Or(kept) // this host was reinstalled or restored
	return v.reportDamage(damage.After, damage.Cause, v.allDisks()...)
}
