package export

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/cluster/operation"
	"github.com/redoubt-dr/redoubt/internal/base/crashpoint"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
)

const (
	// nodeGone is how long a job's node must be away before the group's owner
	// takes the job, or ends it.
	nodeGone = 10 * time.Second
	// finishing is how long an operation waits for the one before to be recorded.
	finishing = 5 * time.Second
	stepRetry = time.Second
)

type byKey struct{}

// By returns a context that says who asks: it stands in the records of jobs.
func By(ctx context.Context, who string) context.Context {
	return context.WithValue(ctx, byKey{}, who)
}

func by(ctx context.Context) string {
	if s, ok := ctx.Value(byKey{}).(string); ok {
		return clip(s)
	}
	return ""
}

func clip(s string) string { return redoubt.Clip(s, catalog.MaxNote) }

// jobKind is how the driver treats jobs.
func (m *Manager) jobKind() operation.Kind {
	return operation.Kind{
		Is: func(o *catalog.OperationRecord) bool { return o.Group != "" },
		Heir: func(o *catalog.OperationRecord) bool {
			g, ok := m.o.Node.Catalog().Group(o.Group)
			j, running := m.o.Node.Catalog().RunningJob(o.Group)
			return ok && g.Owner == m.o.ID && running && j.ID == o.Number && inherits(j)
		},
		Gone: nodeGone, Reclaim: true,
		Claim: func(o *catalog.OperationRecord, node redoubt.NodeID, now time.Time) catalog.Command {
			return catalog.ClaimJob{Job: catalog.JobRef{Group: o.Group, ID: o.Number}, Node: node, Term: o.Term + 1, Now: now.UnixNano()}
		},
		Enter: func(ctx context.Context, o *catalog.OperationRecord) (leave func(), err error) {
			return m.lock(ctx, o.Group)
		},
		Work: func(o *catalog.OperationRecord, from redoubt.NodeID) operation.Work {
			return &jobWork{m: m, ref: catalog.JobRef{Group: o.Group, ID: o.Number}, term: o.Term, from: from}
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
	return (j.Kind == catalog.JobPlanned || j.Kind == catalog.JobFailback) && !j.Promoted()
}

// jobWork is a job that this node drives.
type jobWork struct {
	m    *Manager
	ref  catalog.JobRef
	term uint64
	from redoubt.NodeID // that drove it before
}

// Next returns the step under way.
func (w *jobWork) Next(context.Context) ([]operation.Step, error) {
	c := w.m.o.Node.Catalog()
	j, ok := c.Job(w.ref.Group, w.ref.ID)
	g, known := c.Group(w.ref.Group)
	if !ok || !known || !j.Running() || j.Term != w.term {
		return nil, nil
	}
	return []operation.Step{jobStep(g, j, w.m.o.Now, crashpoint.Here, w.perform)}, nil
}

func (w *jobWork) perform(ctx context.Context, g catalog.Group, j catalog.Job) (done, error) {
	if w.from != w.m.o.ID && (j.Fixed || j.Kind == catalog.JobFailback && !j.Promoted()) {
		return done{}, &redoubt.Error{Op: "continue the " + j.Kind.String() + " job of group", Object: string(g.ID), Err: fmt.Errorf("node %s, which ran the job, is no longer reachable: %w", w.from, redoubt.ErrUnavailable), Hint: "start that node again, or choose another node"}
	}
	return w.m.perform(ctx, g, j)
}

// Left lets the disks here be written again after a failback that came to nothing.
func (w *jobWork) Left() {
	if j, ok := w.m.o.Node.Catalog().Job(w.ref.Group, w.ref.ID); ok && j.Kind == catalog.JobFailback {
		w.m.leave(j)
	}
}

// leave is called when a failback is not driven here any more, whatever the reason: the
// disks here are written again once it is known that the epoch was not raised.
func (m *Manager) leave(j catalog.Job) {
	for m.ctx.Err() == nil {
		g, err := m.group(m.ctx, j.Group)
		now, ok := m.o.Node.Catalog().Job(j.Group, j.ID)
		p, perr := m.production(j.Group)
		switch {
		case perr != nil || errors.Is(err, redoubt.ErrNotFound):
			return
		case err == nil && g.Epoch == p.Epoch && (!ok || !now.Running()):
			p.disks.SetReadOnly(nil)
			return
		case err == nil && g.Epoch != p.Epoch:
			return
		case err == nil && now.Node == m.o.ID && p.disks.ReadOnly() == nil:
			return // outlive has claimed the job again, and it continues only after this call
		}
		_ = uptime.Sleep(m.ctx, stepRetry)
	}
}

// start begins a job and returns its name and the group as it is then.
func (m *Manager) start(ctx context.Context, g catalog.Group, c catalog.BeginJob) (catalog.JobRef, catalog.Group, error) {
	c.Job = catalog.JobRef{Group: g.ID, ID: m.o.Node.Catalog().NextJob(g.ID)}
	c.By, c.Node, c.Epoch, c.Now = by(ctx), m.o.ID, g.Epoch, m.o.Now().UnixNano()
	c.Note = clip(c.Note)
	crashpoint.Here(crashpoint.Step(c.Kind.String(), "begin", "before"))
	after, err := m.propose(ctx, g, c)
	if err == nil {
		crashpoint.Here(crashpoint.Step(c.Kind.String(), "begin", "after"))
	}
	return c.Job, after, err
}

// finish records in the background that the job's step is done: the client
// need not wait for it. If this node stops before, the job is taken up again.
func (m *Manager) finish(r catalog.JobRef, st catalog.JobStep, note string, release func()) {
	m.wg.Go(func() {
		defer release()
		_, err := m.o.Node.Propose(m.ctx, catalog.StepJob{Job: r, Term: 1, Step: st, Finish: true, Note: clip(note), Now: m.o.Now().UnixNano()})
		if err != nil {
			m.o.Logger.Debug("cannot record a finished job step in the catalog from this node", "group", string(r.Group), "job", r.ID, "step", st.String(), "err", err)
		} else if j, ok := m.o.Node.Catalog().Job(r.Group, r.ID); ok {
			crashpoint.Here(crashpoint.Step(j.Kind.String(), st.String(), "after"))
		}
	})
}

// hold keeps the job that the caller is about to begin from being driven here
// until release: the caller does its steps. What only opens disks, again and
// again if need be, is interrupted: the caller may want other ones.
func (m *Manager) hold(id redoubt.GroupID) (release func()) {
	j, running := m.o.Node.Catalog().RunningJob(id)
	return m.jobs.Reserve(string(id), running && j.Step == catalog.StepExport)
}

// idle waits a moment for a job that only has to be recorded as done.
func (m *Manager) idle(ctx context.Context, id redoubt.GroupID) {
	ctx, cancel := context.WithTimeout(ctx, finishing)
	defer cancel()
	for {
		changed := m.o.Node.Catalog().Changed()
		j, ok := m.o.Node.Catalog().RunningJob(id)
		if !ok || !retries(j.Step) {
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// Await returns the job when it is over; its error is the job's.
func (m *Manager) Await(ctx context.Context, r catalog.JobRef) (catalog.Job, error) {
	for {
		changed := m.o.Node.Catalog().Changed()
		j, ok := m.o.Node.Catalog().Job(r.Group, r.ID)
		if !ok {
			return j, &redoubt.Error{Op: "wait for the job of group", Object: string(r.Group), Err: redoubt.ErrNotFound}
		}
		if !j.Running() {
			return j, jobError(j)
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return j, &redoubt.Error{Op: "wait for the job of group", Object: string(r.Group), Err: ctx.Err(),
				Hint: fmt.Sprintf("the job continues in the background; follow it with redoubt job show %s %d", r.Group, r.ID)}
		}
	}
}

// jobError is what a job came to, as an error; nil if it is done.
func jobError(j catalog.Job) error {
	state := j.State
	if state == catalog.JobCancelling {
		state = j.Outcome
	}
	switch state {
	case catalog.JobFailed:
		return &redoubt.Error{Op: "complete the " + j.Kind.String() + " job of group", Object: string(j.Group), Err: redoubt.NewRemoteError(j.Error, redoubt.ErrUnavailable), Hint: j.Hint}
	case catalog.JobCancelled:
		return &redoubt.Error{Op: "complete the " + j.Kind.String() + " job of group", Object: string(j.Group), Err: redoubt.NewRemoteError(catalog.ShownJobNote(j.Error), redoubt.ErrState), Hint: j.Hint}
	}
	return nil
}

// CancelJob ends a job; what it has done so far stands, but for a planned
// failover or failback before its promotion, which leaves nothing. It is
// allowed on every node.
func (m *Manager) CancelJob(ctx context.Context, id redoubt.GroupID, job uint64) (catalog.Job, error) {
	if err := m.o.Node.Barrier(ctx); err != nil {
		return catalog.Job{}, err
	}
	j, ok := m.o.Node.Catalog().Job(id, job)
	if job == 0 && (!ok || !j.Running()) || !ok {
		return catalog.Job{}, &redoubt.Error{Op: "cancel the job of group", Object: string(id), Err: redoubt.ErrNotFound, Hint: "run `redoubt job list` to see the jobs"}
	}
	_, err := m.o.Node.Propose(ctx, catalog.EndJob{Job: ref(j), State: catalog.JobCancelled, Error: clip("cancelled by " + by(ctx)), Now: m.o.Now().UnixNano()})
	if err != nil {
		return j, err
	}
	j, _ = m.o.Node.Catalog().Job(id, j.ID)
	return j, nil
}
