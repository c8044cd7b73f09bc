package service

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/errtext"
	"github.com/redoubt-dr/redoubt/internal/server/register"
	"github.com/redoubt-dr/redoubt/internal/server/vmfailback"
	"github.com/redoubt-dr/redoubt/internal/site/health"
	"github.com/redoubt-dr/redoubt/internal/site/states"
	"github.com/redoubt-dr/redoubt/internal/vm"
	"github.com/redoubt-dr/redoubt/source"
	"github.com/redoubt-dr/redoubt/target/export"
)

const (
	// homeStartWait is how long a host may take to start a VM after a failback.
	homeStartWait = 3 * time.Minute
	// homeStartGrace is how long its attempts must keep failing before the failback is undone.
	homeStartGrace = 15 * time.Second
	// undoWait bounds the VM's start at the secondary site, and the steps after it.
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
			if err = s.confirmStart(ctx, id, startCheck{undo: ranHere, epoch: f.Epoch}); err == nil && ranHere {
				s.target.Dispatcher.NoteArrival(ctx, id, f.Epoch)
			}
			return err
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

// startCheck tells confirmStart what is known about a failback.
type startCheck struct {
	mayStayOff bool          // it is unknown whether the host was asked to start the VM
	undo       bool          // a VM that cannot start returns to this node
	epoch      redoubt.Epoch // the epoch that the failback began; needed for undo
}

// confirmStart waits for the VM after a failback.
func (s *failovers) confirmStart(ctx context.Context, id redoubt.GroupID, check startCheck) error {
	m, ok := awaitStart(ctx, check.mayStayOff, func() *adminv1.Machine { return s.machineAtHost(ctx, id) })
	if ok || ctx.Err() != nil {
		return ctx.Err()
	}
	problem := vm.Printable(cmp.Or(m.GetProblem(), "its state is "+m.GetState()))
	failure := &redoubt.Error{Op: "complete the failback of", Object: string(id), Err: redoubt.NewRemoteError("the VM did not start on its host: "+problem, redoubt.ErrState),
		Hint: fmt.Sprintf("the disks have failed back; run redoubt status %[1]s on the host, or start the VM at the secondary site with redoubt failover unplanned %[1]s", id)}
	switch {
	case !m.GetStartFailed():
		failure.Err = redoubt.NewRemoteError(fmt.Sprintf("the host has not confirmed the VM's start within %s: %s", homeStartWait, problem), redoubt.ErrState)
	case check.undo:
		failure.Hint = "the VM runs at the secondary site again; fix the problem on the host, and repeat the failback"
		if err := s.undoFailback(ctx, id, check.epoch); err != nil {
			failure.Hint = fmt.Sprintf("run redoubt status %[1]s, and if the group is on its host and the VM has not run there, redoubt failover unplanned %[1]s; "+
				"the VM's automatic return to the secondary site did not complete: %[2]s", id, errtext.WithHint(err))
		}
	}
	return failure
}

func (s *failovers) machineAtHost(ctx context.Context, id redoubt.GroupID) *adminv1.Machine {
	r, err := callHost(ctx, s.peers, reconnectWait, client.GetStatus, &adminv1.GetStatusRequest{Group: string(id)})
	if len(r.GetGroups()) == 0 {
		return &adminv1.Machine{Problem: cmp.Or(err, noGroup(id)).Error()}
	}
	return r.Groups[0].Machine
}

// awaitStart polls a VM's status until the VM has started, keeps failing to, or is overdue. It
// returns the last status. With mayStayOff, it also accepts a VM that its host makes no attempt to start.
func awaitStart(ctx context.Context, mayStayOff bool, status func() *adminv1.Machine) (m *adminv1.Machine, ok bool) {
	hopeful, active := time.Now(), time.Now()
	retryFor(ctx, homeStartWait, func() bool {
		if m = status(); !m.GetStartFailed() {
			hopeful = time.Now()
		}
		if m.GetState() != states.VMOff || m.GetProblem() != "" {
			active = time.Now()
		}
		started := m.GetState() == states.VMRunning || m.GetState() == states.VMRestarting
		ok = started || mayStayOff && time.Since(active) >= homeStartGrace
		return ok || time.Since(hopeful) >= homeStartGrace
	})
	return m, ok
}

// undoFailback makes this node the writer again, starts the VM and resumes reverse replication. It
// uses a planned failover, because the VM may have started and written since the host's last report.
func (s *failovers) undoFailback(ctx context.Context, id redoubt.GroupID, epoch redoubt.Epoch) error {
	moved := fmt.Errorf("another command has moved the group: %w", redoubt.ErrState)
	if g, _ := s.target.Node.Catalog().Group(id); g.Epoch != epoch {
		return moved
	}
	if err := s.target.Dispatcher.Expect(ctx, id, true); err != nil {
		return err
	}
	j, err := s.target.Exports.Planned(ctx, id, true, 0, false)
	if err != nil {
		return err
	}
	if _, err := s.target.Exports.Await(ctx, catalog.JobRef{Group: id, ID: j.ID}); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, undoWait)
	defer cancel()
	if err := s.target.Dispatcher.AwaitStart(ctx, id); err != nil {
		return err // Without the commit, the operator can still choose either site.
	}
	if g, _ := s.target.Node.Catalog().Group(id); g.Epoch != epoch+1 {
		return moved
	}
	if _, err := s.target.Exports.Commit(ctx, id, export.Choices{}); err != nil {
		return err
	}
	_, err = s.target.Exports.Reverse(ctx, id, export.Choices{})
	return err
}

// rescueWait is how long a server's rescue system may take to respond.
const rescueWait = 5 * time.Second

// checkRescue returns an error if the group is a server with a committed failover, and no rescue system
// responds at its address. Until one has joined, that is the address of the server's copy.
func (s *failovers) checkRescue(ctx context.Context, id redoubt.GroupID) error {
	c := s.target.Node.Catalog()
	g, _ := c.Group(id)
	committed := g.State == catalog.StateFailedOver || g.State == catalog.StateReverseReplicating
	if d, _ := register.Description(c, g); d == nil || !committed {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, rescueWait)
	defer cancel()
	// Only a rescue system reports its server as off.
	if retryFor(ctx, rescueWait, func() bool { return s.machineAtHost(ctx, id).GetState() == states.VMOff }) {
		return nil
	}
	advice := health.ServerFailedOver.For(id, g.Source)
	if s.target.hasVM(id) {
		advice = health.GuestFailedOver.For(id)
	}
	return &redoubt.Error{Op: "reach the rescue system of server", Object: string(id),
		Err:  redoubt.NewRemoteError("no rescue system responds at "+g.SourceAddr+", and neither the server nor its copy can receive the disks", redoubt.ErrUnavailable),
		Hint: advice.Hint + "; if it is ready already, check that the nodes can reach its port"}
}

// restartWarnings says what a failback to a server's rescue system does not confirm.
func (s *failovers) restartWarnings(ctx context.Context, id redoubt.GroupID) (warnings []string) {
	m := s.machineAtHost(ctx, id)
	if m.GetState() != states.VMRestarting {
		return nil
	}
	if m.Problem != "" {
		warnings = append(warnings, vm.Printable(m.Problem+"; "+m.Hint))
	}
	g, _ := s.target.Node.Catalog().Group(id)
	if j, _ := vmfailback.Get(s.target.Node.Catalog(), g); j.Active() { // That job waits for the server.
		return warnings
	}
	return append(warnings, fmt.Sprintf("the server is now restarting from its disks, which adds to the downtime; redoubt status %[1]s shows when it runs and is protected again; "+
		"if it does not start, power it off, and run the copy again with redoubt failover unplanned %[1]s", id))
}

// releaseRescue tells a server's rescue system that hostServes, the last step of a failback, is
// getting its answer. If the server restarted earlier, the failback would be reported as failed.
func releaseRescue(g *source.Group) {
	if t, ok := g.Tenant().(interface{ FailbackConfirmed() }); ok && (source.Premises{Group: g}).MayWrite() == nil {
		t.FailbackConfirmed()
	}
}
