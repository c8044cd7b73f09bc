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
	"github.com/redoubt-dr/redoubt/target"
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

type acceptedKey struct{}

// AcceptingOnly returns a context whose planned failover or failback ends without effect if, when it is
// about to stop the writes, there is a client that is not among accepted.
func AcceptingOnly(ctx context.Context, accepted []string) context.Context {
	return context.WithValue(ctx, acceptedKey{}, accepted)
}

func clip(s string) string { return redoubt.Clip(s, catalog.MaxNote) }

// jobs begins, awaits and cancels the jobs of groups.
type jobs struct {
	*node
	registry *registry

	driver *operation.Driver
}

// start begins a job and returns its name and the group as it is then.
func (js *jobs) start(ctx context.Context, g catalog.Group, c catalog.BeginJob) (catalog.JobRef, catalog.Group, error) {
	c.Job = catalog.JobRef{Group: g.ID, ID: js.o.Node.Catalog().NextJob(g.ID)}
	c.By, c.Node, c.Epoch, c.Now = by(ctx), js.o.ID, g.Epoch, js.o.Now().UnixNano()
	c.Note = clip(c.Note)
	stopsWrites := c.Kind == catalog.JobPlanned || c.Kind == catalog.JobFailback
	if accepted, ok := ctx.Value(acceptedKey{}).([]string); ok && stopsWrites {
		if err := target.AcceptedByJobs.Put(ctx, js.o.Node, string(g.ID), c.Now, accepted); err != nil {
			return c.Job, g, err
		}
	}
	crashpoint.Here(crashpoint.Step(c.Kind.String(), "begin", "before"))
	after, err := js.propose(ctx, g, c)
	if err == nil {
		crashpoint.Here(crashpoint.Step(c.Kind.String(), "begin", "after"))
	}
	return c.Job, after, err
}

// runHere begins a job and does its last step in the caller's goroutine. do gets the group as it is
// after the beginning, and returns the step's note. The step is recorded in the background; if it fails,
// or this node stops first, the driver repeats it. release ends the caller's reservation of the jobs.
func (js *jobs) runHere(ctx context.Context, g catalog.Group, c catalog.BeginJob, step catalog.JobStep, release func(), do func(catalog.Group) (note string, err error)) error {
	point := func(when string) { crashpoint.Here(crashpoint.Step(c.Kind.String(), step.String(), when)) }
	var note string
	r, after, err := js.start(ctx, g, c)
	if err == nil {
		point("before")
		note, err = do(after)
	}
	if err != nil {
		release()
		return err
	}
	point("effect")
	js.wg.Go(func() {
		defer release()
		if _, err := js.o.Node.Propose(js.ctx, catalog.StepJob{Job: r, Term: 1, Step: step, Finish: true, Note: clip(note), Now: js.o.Now().UnixNano()}); err != nil {
			js.o.Logger.Debug("cannot record a finished job step in the catalog from this node", "group", string(r.Group), "job", r.ID, "step", step.String(), "err", err)
		} else {
			point("after")
		}
	})
	return nil
}

// hold keeps the job that the caller is about to begin from being driven here
// until release: the caller does its steps. A job that only opens disks, or waits
// for the host, is interrupted: the caller may want other disks.
func (js *jobs) hold(id redoubt.GroupID) (release func()) {
	j, running := js.o.Node.Catalog().RunningJob(id)
	return js.driver.Reserve(string(id), running && (j.Step == catalog.StepExport || j.Step == catalog.StepConnect))
}

// idle waits a moment for a job that only has to be recorded as done. It does not wait for a host that
// has not answered.
func (js *jobs) idle(ctx context.Context, id redoubt.GroupID) {
	ctx, cancel := context.WithTimeout(ctx, finishing)
	defer cancel()
	for c := range js.changes(ctx) {
		if j, ok := c.RunningJob(id); !ok || !retries(j.Step) || js.waitsForHost(j) {
			return
		}
	}
}

// waitsForHost reports whether j has been waiting for the host's first answer for longer than idle would wait.
func (js *jobs) waitsForHost(j catalog.Job) bool {
	p, err := js.registry.production(j.Group)
	if err != nil || j.Step != catalog.StepConnect || js.o.Now().Sub(time.Unix(0, j.Began)) < finishing {
		return false
	}
	s := p.reverseStatus()
	return s != nil && !s.Connected
}

// Await returns the job when it is over; its error is the job's.
func (js *jobs) Await(ctx context.Context, r catalog.JobRef) (j catalog.Job, err error) {
	for c := range js.changes(ctx) {
		var ok bool
		if j, ok = c.Job(r.Group, r.ID); !ok {
			return j, &redoubt.Error{Op: "wait for the job of group", Object: string(r.Group), Err: redoubt.ErrNotFound}
		}
		if !j.Running() {
			return j, jobError(j)
		}
	}
	return j, &redoubt.Error{Op: "wait for the job of group", Object: string(r.Group), Err: ctx.Err(),
		Hint: fmt.Sprintf("the job continues in the background; follow it with redoubt job show %s %d", r.Group, r.ID)}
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
func (js *jobs) CancelJob(ctx context.Context, id redoubt.GroupID, job uint64) (catalog.Job, error) {
	if err := js.o.Node.Barrier(ctx); err != nil {
		return catalog.Job{}, err
	}
	j, ok := js.o.Node.Catalog().Job(id, job)
	if !ok || job == 0 && !j.Running() {
		return catalog.Job{}, &redoubt.Error{Op: "cancel the job of group", Object: string(id), Err: redoubt.ErrNotFound, Hint: "run `redoubt job list` to see the jobs"}
	}
	_, err := js.o.Node.Propose(ctx, catalog.EndJob{Job: ref(j), State: catalog.JobCancelled, Error: clip("cancelled by " + by(ctx)), Now: js.o.Now().UnixNano()})
	if err != nil {
		return j, err
	}
	j, _ = js.o.Node.Catalog().Job(id, j.ID)
	return j, nil
}

// callOff ends a job that has promoted nothing; over says that there was one.
func (js *jobs) callOff(ctx context.Context, id redoubt.GroupID) (g catalog.Group, over bool, err error) {
	if g, err = js.group(ctx, id); err != nil {
		return g, false, err
	}
	j, ok := js.o.Node.Catalog().RunningJob(id)
	if !ok || !beforePromotion(j) {
		return g, false, nil
	}
	if _, err := js.CancelJob(ctx, id, j.ID); err != nil && !errors.Is(err, redoubt.ErrState) {
		return g, true, err
	}
	now, err := js.group(ctx, id)
	return now, now.Epoch == g.Epoch, err
}

// begin starts an operation on the group: it waits for its turn and reads the
// group as it is then. The caller ends it with unlock.
func (js *jobs) begin(ctx context.Context, id redoubt.GroupID) (g catalog.Group, unlock func(), err error) {
	js.idle(ctx, id)
	if unlock, err = js.lock(ctx, id); err != nil {
		return catalog.Group{}, nil, err
	}
	if g, err = js.group(ctx, id); err != nil {
		unlock()
		return catalog.Group{}, nil, err
	}
	return g, unlock, nil
}
