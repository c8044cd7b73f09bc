package export

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/cluster/operation"
	"github.com/redoubt-dr/redoubt/internal/base/crashpoint"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/timeline"
)

// done is what a step has come to.
type done struct {
	do    catalog.Command // its effect on the group, recorded with it
	note  string
	held  time.Duration // write downtime; 0: no news
	moved bool          // the source has recorded it, or it is void
}

// retries says which steps are tried again until they succeed or an operator
// ends the job: those after the decision.
func retries(st catalog.JobStep) bool {
	switch st {
	case catalog.StepExport, catalog.StepClose, catalog.StepConnect, catalog.StepWriter:
		return true
	}
	return false
}

// jobStep is the step of j that is under way: perform does it, and its effect on the group
// is recorded together with it.
func jobStep(g catalog.Group, j catalog.Job, now func() time.Time, here func(point string),
	perform func(context.Context, catalog.Group, catalog.Job) (done, error)) operation.Step {
	s := operation.Step{
		Name: j.Step.String(),
		Here: func(when string) { here(crashpoint.Step(j.Kind.String(), j.Step.String(), when)) },
		Do: func(ctx context.Context) (catalog.Command, error) {
			out, err := perform(ctx, g, j)
			if err != nil || out.moved {
				return nil, err
			}
			return catalog.StepJob{Job: ref(j), Term: j.Term, Step: j.Step, Finish: true, Do: out.do, Note: clip(out.note), Held: int64(out.held), Now: now().UnixNano()}, nil
		},
	}
	if !retries(j.Step) {
		s.Fail = func(cause error) catalog.Command {
			return catalog.EndJob{Job: ref(j), Term: j.Term, State: catalog.JobFailed, Error: clip(cause.Error()), Hint: clip(redoubt.Hint(cause)), Now: now().UnixNano()}
		}
	}
	return s
}

func servedNote(id redoubt.NodeID) string {
	return "the production disks are served by node " + string(id)
}

func closedNote(id redoubt.NodeID) string {
	return "the production disks on node " + string(id) + " are closed"
}

func ref(j catalog.Job) catalog.JobRef { return catalog.JobRef{Group: j.Group, ID: j.ID} }

// steps does the steps of the jobs that the driver runs on this node.
type steps struct {
	*node
	registry  *registry
	points    *pointChecks
	lifecycle *lifecycle
	jobs      *jobs
}

// perform does the step of j that is under way. Steps that the catalog makes by
// itself when the job begins are not here. The caller holds the group's lock, which a step gives up
// while it waits for the host, because the host may never return.
func (sp *steps) perform(ctx context.Context, g catalog.Group, j catalog.Job) (out done, err error) {
	switch j.Step {
	case catalog.StepShip:
		sp.withoutLock(g.ID, func() { out, err = sp.waitSource(ctx, j, catchUpTimeout) })
		return out, err
	case catalog.StepQuiesce:
		sp.withoutLock(g.ID, func() { out, err = sp.waitSource(ctx, j, time.Duration(j.Limit)) })
		return out, err
	case catalog.StepDrain:
		sp.withoutLock(g.ID, func() { out, err = sp.drained(ctx, j) })
		return out, err
	case catalog.StepCompare:
		return sp.compare(ctx, g, j)
	case catalog.StepPromote:
		return sp.promotion(g, j)
	case catalog.StepExport:
		return sp.exported(ctx, g, j)
	case catalog.StepConnect:
		return sp.connected(ctx, g)
	case catalog.StepCatchUp:
		return sp.caughtUp(ctx, g)
	case catalog.StepSwitch:
		return sp.switched(ctx, g, j)
	case catalog.StepWriter:
		return sp.written(ctx, g)
	case catalog.StepClose:
		return done{note: closedNote(sp.o.ID)}, sp.lifecycle.dropProduction(g.ID)
	}
	return done{}, &redoubt.Error{Op: "run the " + j.Kind.String() + " job of group", Object: string(g.ID), Err: fmt.Errorf("this node does not know the job step %s: %w", j.Step, redoubt.ErrVersion), Hint: "run the same version on all nodes"}
}

// exported opens the promoted point's disks, unless they are open or about to
// be: what has a spec on disk is opened by reopen.
func (sp *steps) exported(ctx context.Context, g catalog.Group, j catalog.Job) (done, error) {
	out := done{note: servedNote(sp.o.ID)}
	if g.Writer != catalog.TargetWriter(sp.o.ID) {
		return done{}, &redoubt.Error{Op: "open the production disks of group", Object: string(g.ID), Err: fmt.Errorf("the group's writer is %s, not this node: %w", g.Writer, redoubt.ErrState)}
	}
	if p, err := sp.registry.production(g.ID); err == nil && p.Epoch == g.Epoch {
		return sp.withPause(out, j), nil
	}
	dir := sp.dir(Spec{Group: g.ID, ID: ProductionID(g.Epoch)})
	if _, err := os.Stat(filepath.Join(dir, specFile)); err == nil {
		if err := sp.overdue(dir, j); err != nil && mayUndo(g, j) {
			return sp.undoPlanned(ctx, g, err)
		}
		return done{}, &redoubt.Error{Op: "open the production disks of group", Object: string(g.ID), Err: fmt.Errorf("the production disks are still being opened: %w", redoubt.ErrUnavailable)}
	}
	_, when, err := sp.o.Store.History().Resolve(ctx, g.ID, timeline.PointSpec{Position: g.Promoted, Before: g.Before})
	if err == nil {
		_, err = sp.lifecycle.openProduction(ctx, g, when, j.Hydrate, !mayUndo(g, j))
	}
	if err != nil && ctx.Err() == nil && mayUndo(g, j) {
		return sp.undoPlanned(ctx, g, err)
	}
	if err != nil {
		return done{}, err
	}
	return sp.withPause(out, j), nil
}

func (sp *steps) withPause(d done, j catalog.Job) done {
	if j.Kind == catalog.JobPlanned {
		d.held = sp.paused(j)
		d.note += "; write downtime " + d.held.Round(time.Millisecond).String()
	}
	return d
}

// connected waits until the old primary has answered.
func (sp *steps) connected(ctx context.Context, g catalog.Group) (done, error) {
	p, err := sp.registry.production(g.ID)
	if err != nil {
		return done{}, err
	}
	r, err := p.startReverse(g)
	if err != nil {
		return done{}, err
	}
	var resync Resync
	sp.withoutLock(g.ID, func() { resync, err = r.await(ctx) })
	return done{note: resync.String()}, err
}

// String says in a line what there is to ship.
func (r Resync) String() string {
	if r.Start == 0 {
		return r.Peer + " already has the same data as the production disks, so only new writes are sent to it"
	}
	return fmt.Sprintf("the disks of %s differ from the production disks in %d bytes", r.Peer, r.Bytes)
}

// jobKind is how the driver treats jobs.
func (sp *steps) jobKind() operation.Kind {
	return operation.Kind{
		Is: func(o *catalog.OperationRecord) bool { return o.Group != "" },
		Heir: func(o *catalog.OperationRecord) bool {
			g, ok := sp.o.Node.Catalog().Group(o.Group)
			j, running := sp.o.Node.Catalog().RunningJob(o.Group)
			owner := ok && g.Owner == sp.o.ID
			current := running && j.ID == o.Number
			return owner && current && inherits(j)
		},
		Gone: nodeGone, Reclaim: true,
		Claim: func(o *catalog.OperationRecord, node redoubt.NodeID, now time.Time) catalog.Command {
			return catalog.ClaimJob{Job: catalog.JobRef{Group: o.Group, ID: o.Number}, Node: node, Term: o.Term + 1, Now: now.UnixNano()}
		},
		Enter: func(ctx context.Context, o *catalog.OperationRecord) (leave func(), err error) {
			return sp.lock(ctx, o.Group)
		},
		Work: func(o *catalog.OperationRecord, from redoubt.NodeID) operation.Work {
			return &jobWork{steps: sp, ref: catalog.JobRef{Group: o.Group, ID: o.Number}, term: o.Term, from: from}
		},
	}
}

// inherits reports whether a job can go on, or be ended, without its node: what
// the node exports needs the node.
func inherits(j catalog.Job) bool {
	switch j.Step {
	case catalog.StepClose, catalog.StepWriter:
		return true
	}
	return beforePromotion(j)
}

// beforePromotion reports whether j is a planned failover or a failback that has not changed the writer yet.
func beforePromotion(j catalog.Job) bool {
	return (j.Kind == catalog.JobPlanned || j.Kind == catalog.JobFailback) && !j.Promoted()
}

// jobWork is a job that this node drives.
type jobWork struct {
	steps *steps
	ref   catalog.JobRef
	term  uint64
	from  redoubt.NodeID // that drove it before
}

// Next returns the step under way.
func (w *jobWork) Next(context.Context) ([]operation.Step, error) {
	c := w.steps.o.Node.Catalog()
	j, ok := c.Job(w.ref.Group, w.ref.ID)
	g, known := c.Group(w.ref.Group)
	if ours := ok && j.Running() && j.Term == w.term; !ours || !known {
		return nil, nil
	}
	return []operation.Step{jobStep(g, j, w.steps.o.Now, crashpoint.Here, w.perform)}, nil
}

func (w *jobWork) perform(ctx context.Context, g catalog.Group, j catalog.Job) (done, error) {
	needsItsNode := j.Fixed || j.Kind == catalog.JobFailback && !j.Promoted()
	if needsItsNode && w.from != w.steps.o.ID {
		return done{}, &redoubt.Error{Op: "continue the " + j.Kind.String() + " job of group", Object: string(g.ID), Err: fmt.Errorf("node %s, which ran the job, is no longer reachable: %w", w.from, redoubt.ErrUnavailable), Hint: "start that node again, or choose another node"}
	}
	return w.steps.perform(ctx, g, j)
}

// Left lets the disks here be written again after a failback that came to nothing.
func (w *jobWork) Left() {
	if j, ok := w.steps.o.Node.Catalog().Job(w.ref.Group, w.ref.ID); ok && j.Kind == catalog.JobFailback {
		w.steps.leave(j)
	}
}

// leave is called when a failback is not driven here any more, whatever the reason: the
// disks here are written again once it is known that the epoch was not raised.
func (sp *steps) leave(j catalog.Job) {
	if p, err := sp.registry.production(j.Group); err == nil {
		defer p.thawClients()
	}
	for sp.ctx.Err() == nil {
		g, err := sp.group(sp.ctx, j.Group)
		now, ok := sp.o.Node.Catalog().Job(j.Group, j.ID)
		p, perr := sp.registry.production(j.Group)
		switch {
		case perr != nil || errors.Is(err, redoubt.ErrNotFound):
			return
		case err != nil:
		case g.Epoch != p.Epoch:
			return
		case !ok || !now.Running():
			p.disks.SetReadOnly(nil)
			return
		case now.Node == sp.o.ID && p.disks.ReadOnly() == nil:
			return // outlive has claimed the job again, and it continues only after this call
		}
		_ = uptime.Sleep(sp.ctx, stepRetry)
	}
}
