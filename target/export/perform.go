package export

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/cluster/operation"
	"github.com/redoubt-dr/redoubt/internal/base/crashpoint"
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

func ref(j catalog.Job) catalog.JobRef { return catalog.JobRef{Group: j.Group, ID: j.ID} }

// perform does the step of j that is under way. Steps that the catalog makes by
// itself when the job begins are not here.
func (m *Manager) perform(ctx context.Context, g catalog.Group, j catalog.Job) (done, error) {
	switch j.Step {
	case catalog.StepShip:
		return m.waitSource(ctx, j, catchUpTimeout)
	case catalog.StepQuiesce:
		return m.waitSource(ctx, j, time.Duration(j.Limit))
	case catalog.StepDrain:
		return m.drained(ctx, j)
	case catalog.StepCompare:
		return m.compare(ctx, g, j)
	case catalog.StepPromote:
		return m.promotion(g, j)
	case catalog.StepExport:
		return m.exported(ctx, g, j)
	case catalog.StepConnect:
		return m.connected(ctx, g)
	case catalog.StepCatchUp:
		return m.caughtUp(ctx, g)
	case catalog.StepSwitch:
		return m.switched(ctx, g)
	case catalog.StepWriter:
		return m.written(ctx, g)
	case catalog.StepClose:
		return done{note: "the production disks on node " + string(m.o.ID) + " are closed"}, m.dropProduction(g.ID)
	}
	return done{}, &redoubt.Error{Op: "run the " + j.Kind.String() + " job of group", Object: string(g.ID), Err: fmt.Errorf("this node does not know the job step %s: %w", j.Step, redoubt.ErrVersion), Hint: "run the same version on all nodes"}
}

// exported opens the promoted point's disks, unless they are open or about to
// be: what has a spec on disk is opened by reopen.
func (m *Manager) exported(ctx context.Context, g catalog.Group, j catalog.Job) (done, error) {
	out := done{note: "the production disks are served by node " + string(m.o.ID)}
	if g.Writer != catalog.TargetWriter(m.o.ID) {
		return done{}, &redoubt.Error{Op: "open the production disks of group", Object: string(g.ID), Err: fmt.Errorf("the group's writer is %s, not this node: %w", g.Writer, redoubt.ErrState)}
	}
	if p, err := m.production(g.ID); err == nil && p.Epoch == g.Epoch {
		return m.withPause(out, j), nil
	}
	dir := m.dir(Spec{Group: g.ID, ID: ProductionID(g.Epoch)})
	if _, err := os.Stat(filepath.Join(dir, specFile)); err == nil {
		if err := m.overdue(dir, j); err != nil && mayUndo(g, j) {
			return m.undoPlanned(ctx, g, err)
		}
		return done{}, &redoubt.Error{Op: "open the production disks of group", Object: string(g.ID), Err: fmt.Errorf("the production disks are still being opened: %w", redoubt.ErrUnavailable)}
	}
	_, when, err := m.o.Store.History().Resolve(ctx, g.ID, timeline.PointSpec{Position: g.Promoted, Before: g.Before})
	if err == nil {
		_, err = m.openProduction(ctx, g, when, j.Hydrate, !mayUndo(g, j))
	}
	if err != nil && ctx.Err() == nil && mayUndo(g, j) {
		return m.undoPlanned(ctx, g, err)
	}
	if err != nil {
		return done{}, err
	}
	return m.withPause(out, j), nil
}

func (m *Manager) withPause(d done, j catalog.Job) done {
	if j.Kind == catalog.JobPlanned {
		d.held = m.paused(j)
		d.note += "; write downtime " + d.held.Round(time.Millisecond).String()
	}
	return d
}

// connected waits until the old primary has answered.
func (m *Manager) connected(ctx context.Context, g catalog.Group) (done, error) {
	p, err := m.production(g.ID)
	if err != nil {
		return done{}, err
	}
	r, err := p.startReverse(g)
	if err != nil {
		return done{}, err
	}
	resync, err := r.await(ctx)
	return done{note: resync.String()}, err
}

// String says in a line what there is to ship.
func (r Resync) String() string {
	if r.Start == 0 {
		return r.Peer + " already has the same data as the production disks, so only new writes are sent to it"
	}
	return fmt.Sprintf("the disks of %s differ from the production disks in %d bytes", r.Peer, r.Bytes)
}
