package relay

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/relay/trunk"
	"github.com/redoubt-dr/redoubt/ship"
)

// forward delivers the spool, run by run, until the account is closed.
func (a *account) forward() {
	for failures := 0; a.ctx.Err() == nil; {
		s := a.snapshot()
		if s.terms.Standby || !a.holds(s.committed) {
			failures = 0
			a.setRefusal(nil)
			a.work.Wait(a.ctx, nil)
			continue
		}
		err := a.deliver(s.committed)
		if err == nil || a.ctx.Err() != nil || a.snapshot().committed > s.committed {
			failures = 0
			continue
		}
		if failures++; failures > patience {
			a.setRefusal(err)
			a.warn("the secondary site does not accept the writes that the relay holds", err)
		}
		a.retry.Wait(a.ctx, time.After(pause(failures, err)))
	}
}

// patience is how many lanes in a row may fail before that is told: one breaks whenever the host's
// own connection comes or goes.
const patience = 4

// pause grows, for each attempt puts a warrant on the link.
func pause(failures int, err error) time.Duration {
	switch {
	case failures < 8:
		return 5 * time.Millisecond << (failures - 1)
	case failures < 40:
		return beat / 2
	case strands(err):
		return time.Minute
	}
	return 5 * beat
}

func (a *account) setRefusal(err error) {
	a.r.locked(func() { a.state.refusal, a.state.stranded = err, strands(err) })
}

// strands reports whether a refusal says that the epoch is over, or the group deleted.
func strands(err error) bool {
	return errors.Is(err, redoubt.ErrFenced) || errors.Is(err, redoubt.ErrNotFound)
}

// deliver carries the run that lies behind committed, in one lane.
func (a *account) deliver(committed redoubt.LSN) error {
	run, _, err := a.spool.Read(committed)
	if err != nil {
		return unlessGone(err)
	}
	lane, err := a.r.o.Trunk.Open(a.ctx, trunk.Route{Host: a.host, Group: a.Group, Warrant: run.Warrant, Terms: a.linkTerms, OnAck: a.acked})
	switch {
	case errors.Is(err, redoubt.ErrExists):
		a.r.o.Logger.Info("deleting writes queued on this relay, because the protected host has sent them again", "host", a.host, "group", a.Group, "run", run.Number)
		return a.spool.Void(run.Number + 1)
	case errors.Is(err, redoubt.ErrFenced): // the last acks may have been lost with the epoch
		if lsn, err := a.r.o.Reached(a.ctx, a.Account); err == nil {
			a.acked(lsn, lsn)
		}
		return err
	case err != nil:
		return err
	}
	a.change(func(s *state) { s.lane, s.laneRun, s.stranded = lane, ship.Run(run.Number), false })
	// A refusal is over when a lane lasts, also if a limit lets it commit nothing for long.
	lasted := time.AfterFunc(3*beat, func() { a.setRefusal(nil) })
	err = a.feed(lane, run.Number)
	lasted.Stop()
	lane.Close()
	sent := lane.Status().Sent
	a.change(func(s *state) { s.lane, s.sent = nil, s.sent+sent })
	return err
}

// feed returns nil when the lane is not needed any more. The next run waits until this one is
// committed, because its warrant voids this one.
func (a *account) feed(lane *trunk.Lane, run uint64) error {
	for sent := lane.Committed(); ; {
		s := a.snapshot()
		sent = max(sent, s.committed)
		owed, owedRun := a.spool.Next(s.committed)
		next, nextRun := a.spool.Next(sent)
		switch {
		case s.terms.Standby, owed == 0 && !s.connected(), owed != 0 && owedRun != run:
			return nil
		case owed > sent+1:
			return fmt.Errorf("LSNs %d to %d are missing from the spool: %w", sent+1, owed-1, redoubt.ErrGap)
		case next == sent+1 && nextRun == run:
			of, r, err := a.spool.Read(sent)
			if err == nil && of.Number == run && r.First <= next { // or it was replaced meanwhile, or is damaged
				sent, err = r.Last, lane.Send(a.ctx, r.Delta, r.Seal)
			}
			if unlessGone(err) != nil {
				return err
			}
			continue
		}
		select {
		case <-a.work:
		case <-lane.Done():
			return lane.Err()
		case <-a.ctx.Done():
			return context.Cause(a.ctx)
		}
	}
}

// unlessGone drops the error of reading what was there a moment ago.
func unlessGone(err error) error {
	if errors.Is(err, redoubt.ErrNotFound) {
		return nil
	}
	return err
}

func (a *account) acked(committed, whole redoubt.LSN) {
	a.change(func(s *state) { s.learn(committed, whole) })
}

func (a *account) linkTerms() trunk.Terms {
	t := a.snapshot().terms
	return trunk.Terms{Rate: t.Rate, Urgent: t.Urgent}
}
