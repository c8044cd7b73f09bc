package export

import (
	"context"
	"fmt"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
)

// CheckState returns why the state of a group, or a job that is under way, rules out a planned
// failover, an unplanned failover, a change or a failback. It changes nothing. A failback that is already
// under way is no obstacle to another call of Failback, which waits for it.
func (fo *failovers) CheckState(ctx context.Context, id redoubt.GroupID, kind catalog.JobKind) error {
	c := fo.o.Node.Catalog()
	if j, ok := c.RunningJob(id); ok && kind == catalog.JobFailback && j.Kind == kind {
		return nil
	}
	fo.jobs.idle(ctx, id)
	g, err := fo.group(ctx, id)
	if err != nil {
		return err
	}
	switch kind {
	case catalog.JobPlanned:
		err = plannedAllowed(g)
	case catalog.JobUnplanned:
		_, err = fo.unplannedKind(ctx, g)
	case catalog.JobChange:
		err = fo.changeAllowed(ctx, g)
		if j, _ := c.RunningJob(id); j.Kind == catalog.JobReverse || j.Step == catalog.StepExport {
			return err // The change ends that job.
		}
	default:
		if fo.reversesByItself(g) {
			return nil // Failback waits for that, and for its job
		}
		if g.State != catalog.StateReverseReplicating {
			err = refused("fail back group", g, g.Instead())
		} else {
			fo.jobs.idle(ctx, id) // the job of reverse replication may have begun since the wait above
		}
	}
	if j, ok := c.RunningJob(id); ok && (err == nil || g.State == catalog.StateFailingOver) {
		return stillRunning(j)
	}
	return err
}

func stillRunning(j catalog.Job) error {
	return &redoubt.Error{Op: "change group", Object: string(j.Group), Err: fmt.Errorf("job %d (%s, step %s) is still running: %w", j.ID, j.Kind, j.Step, redoubt.ErrState),
		Hint: fmt.Sprintf("wait for the job to finish, or cancel it with redoubt job cancel %s %d", j.Group, j.ID)}
}

// refuseDuringFailback protects a failback that waits for the host without the group's lock.
func (nd *node) refuseDuringFailback(id redoubt.GroupID) error {
	if j, ok := nd.o.Node.Catalog().RunningJob(id); ok && j.Kind == catalog.JobFailback {
		return stillRunning(j)
	}
	return nil
}

// refused returns the error of an operation that the group's state rules out.
func refused(op string, g catalog.Group, hint string) error {
	return &redoubt.Error{Op: op, Object: string(g.ID), Err: fmt.Errorf("the group is %s: %w", g.State, redoubt.ErrState), Hint: hint}
}

func plannedAllowed(g catalog.Group) error {
	if g.State == catalog.StateReverseReplicating {
		return refused("start a planned failover of group", g, "to move the group back to its host, run redoubt failback "+string(g.ID))
	}
	if g.State == catalog.StateFailedOver {
		return refused("start a planned failover of group", g, "to move the group to another node, run redoubt failover move "+string(g.ID)+"; "+g.Instead())
	}
	return g.Permits(catalog.OpPlannedFailover)
}

// unplannedKind returns the kind of promotion that an unplanned failover of g is, or why there can be none.
func (fo *failovers) unplannedKind(ctx context.Context, g catalog.Group) (catalog.PromoteKind, error) {
	if hint := fo.expectedTakeover(g); hint != "" && fo.faults.gone(ctx, g) {
		return 0, refused("start an unplanned failover of group", g, hint)
	}
	if g.Moved() {
		if !fo.faults.gone(ctx, g) {
			return 0, refused("start an unplanned failover of group", g, "the group already runs at the secondary site, on "+g.Writer+"; run redoubt failback to move it back to its host, redoubt failover move to change its node, or redoubt failover change --at POINT to use another recovery point")
		}
		return catalog.PromoteElsewhere, nil
	}
	if g.State == catalog.StateFailoverCommitPending && fo.faults.gone(ctx, g) {
		return 0, refused("start an unplanned failover of group", g, "if the production disks on "+g.Writer+" are lost, "+wayOn(g)+"; "+g.Instead())
	}
	return catalog.PromoteUnplanned, g.Permits(catalog.OpUnplannedFailover)
}

// changeAllowed returns why the production disks of g cannot be replaced with another point now.
func (fo *failovers) changeAllowed(ctx context.Context, g catalog.Group) error {
	const op = "change the recovery point of group"
	if err := g.Permits(catalog.OpChangeRecoveryPoint); err != nil {
		return err
	}
	if err := fo.refuseDuringFailback(g.ID); err != nil { // The catalog would refuse only after writes have stopped.
		return err
	}
	// A new epoch would discard the standby's log, which may have the only copy of flushed writes.
	gone := fo.faults.gone(ctx, g)
	if hint := fo.expectedTakeover(g); hint != "" && gone {
		return refused(op, g, hint)
	}
	if opening := ServingOf(fo.o.Node.Catalog(), g).Pending && !gone; opening && fo.faults.Fault(g).Text == "" {
		return refused(op, g, "the production disks are moving to "+g.Writer+"; try again when they are open, or stop redoubtd on that node")
	}
	return nil
}

// CheckCopies refuses a planned failover of a group whose last comparison found differences.
func (fo *failovers) CheckCopies(g catalog.Group) error {
	if verified, _ := fo.o.Store.Verified(&g); verified.Last != nil && verified.Last.Differing > 0 && g.State == catalog.StateProtected {
		return &redoubt.Error{Op: "start a planned failover of group", Object: string(g.ID), Err: fmt.Errorf("%d blocks of 4 KiB differ between the sites: %w", verified.Last.Differing, redoubt.ErrState),
			Hint: fmt.Sprintf("first make both copies equal: redoubt repair %[1]s keeps the secondary site's content, redoubt resync %[1]s keeps the host's. An unplanned failover does not require this", g.ID)}
	}
	return nil
}
