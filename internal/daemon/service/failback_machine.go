package service

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/errtext"
	"github.com/redoubt-dr/redoubt/internal/states"
	"github.com/redoubt-dr/redoubt/internal/vm/home"
	"github.com/redoubt-dr/redoubt/target/export"
	"github.com/redoubt-dr/redoubt/timeline"
)

const (
	// homeStartWait is how long a host may take to start a VM after a failback.
	homeStartWait = 3 * time.Minute
	// homeStartGrace is how long its attempts must keep failing before the failback is undone.
	homeStartGrace = 15 * time.Second
	// undoWait bounds the return of production to the secondary site.
	undoWait = 5 * time.Minute
)

type failbackFunc func(context.Context, redoubt.GroupID) (export.Failback, error)

// withMachineStart extends a failback so that it fails unless the VM starts on its host. Like the
// job, it continues if the caller stops waiting.
func (s *failovers) withMachineStart(failback failbackFunc) failbackFunc {
	return func(ctx context.Context, id redoubt.GroupID) (export.Failback, error) {
		ranHere := s.target.Dispatcher.Placement(id, "").Runs()
		var f export.Failback
		done := s.target.Dispatcher.Detach(ctx, func(ctx context.Context) (err error) {
			if f, err = failback(ctx, id); err != nil {
				return err
			}
			return s.confirmStart(ctx, id, f, ranHere)
		})
		select {
		case err := <-done:
			return f, err
		case <-ctx.Done():
			return export.Failback{}, &redoubt.Error{Op: "wait for the failback of", Object: string(id), Err: ctx.Err(),
				Hint: "the failback continues in the background; follow it with redoubt status " + string(id)}
		}
	}
}

// confirmStart waits for the VM after the failback f. It undoes the failback only if
// the host reports that the start has failed, because a silent host may be running the VM.
func (s *failovers) confirmStart(ctx context.Context, id redoubt.GroupID, f export.Failback, ranHere bool) error {
	m, started := awaitStart(ctx, func() *adminv1.Machine {
		r, err := callHost(ctx, s.peers, reconnectWait, client.GetStatus, &adminv1.GetStatusRequest{Group: string(id)})
		if len(r.GetGroups()) == 0 {
			return &adminv1.Machine{Problem: cmp.Or(err, noGroup(id)).Error()}
		}
		return r.Groups[0].Machine
	})
	if started || ctx.Err() != nil {
		return ctx.Err()
	}
	problem := home.Printable(cmp.Or(m.GetProblem(), "its state is "+m.GetState()))
	failure := &redoubt.Error{Op: "complete the failback of", Object: string(id), Err: redoubt.NewRemoteError("the VM did not start on its host: "+problem, redoubt.ErrState),
		Hint: fmt.Sprintf("the disks have failed back; run redoubt status %[1]s on the host, or start the VM at the secondary site with redoubt failover unplanned %[1]s", id)}
	switch {
	case !m.GetStartFailed():
		failure.Err = redoubt.NewRemoteError(fmt.Sprintf("the host has not confirmed the VM's start within %s: %s", homeStartWait, problem), redoubt.ErrState)
	case ranHere:
		failure.Hint = "the VM runs at the secondary site again; fix the problem on the host, and repeat the failback"
		if err := s.undoFailback(ctx, id, f); err != nil {
			failure.Hint = fmt.Sprintf("run redoubt status %s, because returning the VM to the secondary site did not complete either: %s", id, errtext.WithHint(err))
		}
	}
	return failure
}

// awaitStart polls a VM's status until the VM has started, keeps failing to, or is overdue. It
// returns the last status.
func awaitStart(ctx context.Context, status func() *adminv1.Machine) (m *adminv1.Machine, started bool) {
	hopeful := time.Now()
	retryFor(ctx, homeStartWait, func() bool {
		if m = status(); !m.GetStartFailed() {
			hopeful = time.Now()
		}
		started = m.GetState() == states.VMRunning
		return started || time.Since(hopeful) >= homeStartGrace
	})
	return m, started
}

// undoFailback makes this node the writer again, starts the VM and resumes reverse replication. The
// VM has not run on its host, so an unplanned failover to the last write of f loses nothing.
func (s *failovers) undoFailback(ctx context.Context, id redoubt.GroupID, f export.Failback) error {
	ctx, cancel := context.WithTimeout(ctx, undoWait)
	defer cancel()
	if g, _ := s.target.Node.Catalog().Group(id); g.Epoch != f.Epoch {
		return fmt.Errorf("another command has moved the group: %w", redoubt.ErrState)
	}
	if err := s.target.Dispatcher.Expect(ctx, id, true); err != nil {
		return err
	}
	if _, err := s.target.Exports.Failover(ctx, id, timeline.PointSpec{Position: f.Position}, false); err != nil {
		return err
	}
	if err := s.target.Dispatcher.AwaitStart(ctx, id); err != nil {
		return err // Without the commit, the operator can still choose either site.
	}
	if _, err := s.target.Exports.Commit(ctx, id); err != nil {
		return err
	}
	_, err := s.target.Exports.Reverse(ctx, id)
	return err
}
