package target

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/ship"
)

// operator carries out an operator's commands on groups.
type operator struct{ *localNode }

// Operate carries out Pause, Resume, Unprotect, Protect or DeletePoints on a
// group and returns it as it is then. ErrState if the group's state does not
// allow it.
func (o *operator) Operate(ctx context.Context, id redoubt.GroupID, op catalog.Operation, by, reason string) (catalog.Group, error) {
	g, err := o.history.CurrentGroup(ctx, id)
	if err != nil {
		return g, err
	}
	if err := g.Permits(op); err != nil {
		return g, err
	}
	if ok, err := o.update(ctx, &g, catalog.Operate{Group: id, Epoch: g.Epoch, Op: op, By: by, Reason: reason, Now: o.now().UnixNano()}); !ok {
		return g, cmp.Or[error](err, &redoubt.Error{Op: op.String() + " group", Object: string(id), Err: redoubt.ErrUnavailable})
	}
	o.logger.Info("group operation completed", "group", id, "operation", op.String(), "by", by, "state", g.State.String(), "epoch", g.Epoch)
	return g, nil
}

// Forget removes a group that is unprotected and has no points from the catalog.
func (o *operator) Forget(ctx context.Context, id redoubt.GroupID) error {
	g, err := o.history.CurrentGroup(ctx, id)
	if err != nil {
		return err
	}
	if err := o.propose(ctx, catalog.ForgetGroup{Group: id, UUID: g.UUID}); err != nil {
		return err
	}
	o.logger.Info("group removed from the catalog", "group", id, "source", g.Source)
	return nil
}

// answer carries out a command that was given on the group's host, and updates g. A command that
// has taken effect already succeeds, because the first answer may have been lost.
func (o *operator) answer(ctx context.Context, g *catalog.Group, a *ship.Ask) *ship.Answer {
	op, done, err := asked(g, a.Op)
	if err == nil && !done {
		by := fmt.Sprintf("%s at source/%s", a.By, g.Source)
		var after catalog.Group
		if after, err = o.Operate(ctx, g.ID, op, by, a.Reason); err == nil {
			*g = after
		} else if after, ok := o.doneMeanwhile(ctx, g.ID, a.Op); ok {
			*g, err = after, nil
		}
	}
	if err == nil {
		return &ship.Answer{Repeated: done}
	}
	var re *redoubt.Error
	cause := err
	if errors.As(err, &re) && re.Err != nil {
		cause = re.Err
	}
	return &ship.Answer{Refused: cause.Error(), Hint: redoubt.Hint(err)}
}

// doneMeanwhile reports whether the group has reached the requested state after all. A host repeats
// its request until it has an answer, so two copies of it can arrive together.
func (o *operator) doneMeanwhile(ctx context.Context, id redoubt.GroupID, what string) (catalog.Group, bool) {
	g, err := o.history.CurrentGroup(ctx, id)
	_, done, _ := asked(&g, what)
	return g, err == nil && done
}

// asked returns the operation of an Ask, and whether the group is in the requested state already.
func asked(g *catalog.Group, what string) (op catalog.Operation, done bool, err error) {
	switch what {
	case ship.AskPause:
		return catalog.OpPause, g.State == catalog.StatePaused, nil
	case ship.AskResume:
		return catalog.OpResume, g.State != catalog.StatePaused && g.State != catalog.StateUnprotected, nil
	case ship.AskUnprotect:
		return catalog.OpUnprotect, g.State == catalog.StateUnprotected, nil
	case ship.AskProtect:
		return catalog.OpProtect, g.State != catalog.StateUnprotected, nil
	}
	return 0, false, &redoubt.Error{Op: "handle the host's request for the unknown operation", Object: what, Err: redoubt.ErrInvalid}
}

// jobOrder returns what the group's newest planned failover asks of the host, or nil.
func jobOrder(c *catalog.Catalog, g *catalog.Group) *ship.JobOrder {
	j, ok := c.Job(g.ID, 0)
	if !ok || j.Kind != catalog.JobPlanned || j.Epoch != g.Epoch {
		return nil
	}
	switch {
	case j.Running() && g.State == catalog.StateFailingOver:
		order := &ship.JobOrder{ID: j.ID, Step: j.Step.String(), Limit: j.Limit}
		if j.Step == catalog.StepQuiesce {
			order.Accepted, order.CheckClients = AcceptedByJobs.Get(c, string(g.ID), j.Began)
		}
		return order
	case j.State == catalog.JobCancelling:
		return &ship.JobOrder{ID: j.ID, Step: catalog.StepResume.String()}
	}
	return nil
}

// recordJobReport records the progress that a host reports, and returns the updated group.
func (o *operator) recordJobReport(ctx context.Context, g catalog.Group, r *ship.JobReport) (catalog.Group, error) {
	c := catalog.TellJob{Job: catalog.JobRef{Group: g.ID, ID: r.ID}, Head: r.Head, Acked: r.Acked, Held: r.Held, Sum: r.Sum,
		Why: r.Why, Hint: r.Hint, Now: o.now().UnixNano()}
	switch r.What {
	case ship.JobProgress:
		c.What = catalog.ToldProgress
	case ship.JobReady:
		c.What = catalog.ToldReady
	case ship.JobStopped:
		c.What, c.Held = catalog.ToldStopped, o.downtimeAtHost(g.ID, r)
		if j, ok := o.catalog.Job(g.ID, r.ID); ok && j.Step == catalog.StepQuiesce {
			if err := RecordUnflushed(ctx, o.node, j, r.Unflushed); err != nil {
				return g, err
			}
		}
	case ship.JobRefused:
		c.What = catalog.ToldRefused
	case ship.JobResumed:
		c.What = catalog.ToldResumed
	}
	for _, x := range r.Proof {
		c.Proof = append(c.Proof, catalog.ProofExtent(x))
	}
	err := o.propose(ctx, c)
	if err != nil && !errors.Is(err, redoubt.ErrNotFound) { // a job that is no longer in the catalog has ended
		return g, err
	}
	return o.group(g.ID)
}

// downtimeAtHost returns the nanoseconds since a host stopped its writes, or began to shut their machine
// down. If the host of a captured group does not report the shutdown, it may have read the disks
// for hours since, so the whole job counts.
func (o *operator) downtimeAtHost(id redoubt.GroupID, r *ship.JobReport) int64 {
	_, captured := o.catalog.NewestCut(id)
	if j, ok := o.catalog.Job(id, r.ID); ok && captured && r.Down == 0 {
		return max(r.Held, o.now().UnixNano()-j.Began)
	}
	return max(r.Held, r.Down)
}
