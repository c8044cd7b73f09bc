package vmfailback

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/bell"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/vcenter"
)

const (
	pollInterval  = time.Second
	retryInterval = 5 * time.Second
	// takeoverAfter is how long a job's node must be unreachable before another one continues the job.
	takeoverAfter = 20 * time.Second
	// retryLimit is how long a step before the failback is repeated. Later steps are repeated without limit.
	retryLimit = 30 * time.Minute
	// refusalLimit is how long a step is repeated after any other error, while neither machine runs.
	// loginLimit replaces it for a refused login, which a node tries again only after 15 minutes.
	refusalLimit = 15 * time.Second
	loginLimit   = 20 * time.Minute
	// maxImages is how many images a node builds, stores and uploads at the same time.
	maxImages = 2
)

var errTakenOver = errors.New("another node has taken over the job")

// A Driver performs the jobs of one node.
type Driver struct {
	node   redoubt.NodeID
	store  Store
	site   Site
	log    *slog.Logger
	wake   bell.Bell
	images chan struct{} // holds a value for each image
}

// NewDriver returns a driver that does nothing until Run is called.
func NewDriver(node redoubt.NodeID, store Store, site Site, log *slog.Logger) *Driver {
	return &Driver{node: node, store: store, site: site, log: log, wake: bell.New(), images: make(chan struct{}, maxImages)}
}

// Start stores a new job for this node. The caller fills in the group, the VM, the options, By, and
// the first step. If a job is already under way, that one continues instead.
func (d *Driver) Start(ctx context.Context, j Job) error {
	defer d.wake.Ring()
	j.ID, j.Node = rand.Text(), d.node
	return d.store.Update(ctx, j.Group, func(old *Job) (*Job, error) {
		next := j
		switch {
		case old.Active() && (old.Stopping() || old.GroupUUID != j.GroupUUID):
			return nil, &redoubt.Error{Op: opFailback, Object: string(j.Group), Err: fmt.Errorf("the previous attempt is still removing its rescue image: %w", redoubt.ErrState),
				Hint: "try again when redoubt status " + string(j.Group) + " no longer shows it"}
		case old.Active():
			return old, nil
		case old != nil:
			if next.Token = old.Token; old.VM == j.VM { // The VM's present settings may be those of the old job.
				next.Saved = old.Saved
			}
		}
		return &next, nil
	})
}

// Resume repeats the steps after the failback, if the group's job has failed in one of them and the
// group is still in that epoch. It reports whether a job is now on its way to success.
func (d *Driver) Resume(ctx context.Context, id redoubt.GroupID) (running bool, _ error) {
	defer d.wake.Ring()
	g, err := d.site.Group(ctx, id)
	if err != nil {
		return false, err
	}
	err = d.store.Update(ctx, id, func(j *Job) (*Job, error) {
		if running = false; j == nil || j.GroupUUID != g.UUID {
			return j, nil
		}
		j.supersede(g)
		incomplete := j.Failure != nil || j.Cleanup != nil
		if !j.Active() && incomplete && j.Returned == g.Epoch {
			j.Node, j.Step, j.Failure, j.Cleanup = d.node, StepRestore, nil, nil
		}
		running = j.Active() && !j.Stopping()
		return j, nil
	})
	return running, err
}

// Cancel makes a job clean up and end, unless it has failed back by then. For a job that has ended
// badly, it repeats the cleanup and dismisses the failure. It reports whether there was such a job.
func (d *Driver) Cancel(ctx context.Context, id redoubt.GroupID) (found bool, _ error) {
	defer d.wake.Ring()
	g, err := d.site.Group(ctx, id)
	if err != nil {
		return false, err
	}
	err = d.store.Update(ctx, id, func(j *Job) (*Job, error) {
		j.supersede(g)
		switch found = j.Active() || j != nil && (j.Failure != nil || j.Cleanup != nil); {
		case !found:
		case j.Active() && j.Returned != 0:
			return nil, &redoubt.Error{Op: "cancel the failback of", Object: string(id), Err: fmt.Errorf("production has already moved to the VM: %w", redoubt.ErrState),
				Hint: "wait for the server to start, or return to the secondary site with redoubt failover unplanned " + string(id)}
		case j.Active():
			j.Cancelled = true
		default: // Without Joined, the cleanup does not start the VM.
			j.Node, j.Step, j.Cancelled, j.Joined, j.Returned, j.Failure, j.Cleanup = d.node, StepRestore, true, false, 0, nil, nil
		}
		return j, nil
	})
	return found, err
}

// Run performs this node's jobs, and takes over those of failed nodes, until ctx is done.
func (d *Driver) Run(ctx context.Context) {
	var workers sync.WaitGroup
	defer workers.Wait()
	var busy sync.Map // by group
	unreachable := map[redoubt.NodeID]time.Time{}
	for ticks := uptime.AlignedTicks(ctx, retryInterval); ctx.Err() == nil; {
		since := map[redoubt.NodeID]time.Time{}
		for _, j := range d.store.Active() {
			if j.Node != d.node {
				if d.site.Alive(j.Node) {
					continue
				}
				if since[j.Node] = unreachable[j.Node]; since[j.Node].IsZero() {
					since[j.Node] = time.Now()
				}
				if time.Since(since[j.Node]) < takeoverAfter {
					continue
				}
			}
			if _, running := busy.LoadOrStore(j.Group, true); !running {
				workers.Go(func() {
					defer busy.Delete(j.Group)
					(&worker{Driver: d, job: j}).run(ctx)
				})
			}
		}
		unreachable = since
		select {
		case <-ticks:
		case <-d.wake:
		case <-ctx.Done():
		}
	}
}

// A worker performs one job.
type worker struct {
	*Driver
	job Job // as last stored
}

// record changes the stored job, unless another node has taken it over.
func (w *worker) record(ctx context.Context, change func(*Job)) error {
	var stored Job
	err := w.store.Update(ctx, w.job.Group, func(j *Job) (*Job, error) {
		if j == nil || j.ID != w.job.ID || j.Node != w.job.Node {
			return nil, errTakenOver
		}
		change(j)
		stored = *j
		return j, nil
	})
	if err == nil {
		w.job = stored
	}
	return err
}

func (w *worker) run(ctx context.Context) {
	// A node that has just started finds out here whether the job is still its own.
	if w.record(ctx, func(j *Job) { j.Node = w.node }) != nil {
		return
	}
	var failing failures
	for w.job.Active() {
		step := w.job.Step
		err := w.attempt(ctx)
		if err == nil {
			failing = failures{}
			continue
		}
		if ctx.Err() != nil || errors.Is(err, errTakenOver) {
			return
		}
		retry := failing.retry(step, w.job.Returned != 0, err)
		w.log.Warn("a step of a failback through vCenter failed", "group", w.job.Group, "step", step, "retry", retry, "error", err)
		if w.record(ctx, func(j *Job) { j.fail(step, err, retry) }) != nil {
			return // Run starts another worker if the job is still this node's.
		}
		if w.job.Step != step {
			failing = failures{}
		} else if uptime.Sleep(ctx, retryInterval) != nil {
			return
		}
	}
}

// failures has the times of a step's first errors. Any other kind of error resets firstRefusal.
type failures struct{ first, firstRefusal, firstLogin time.Time }

// retry notes an error, and reports whether to repeat the step. returned says that production has moved.
func (f *failures) retry(step Step, returned bool, err error) bool {
	f.first = cmp.Or(f.first, time.Now())
	if errors.Is(err, redoubt.ErrUnavailable) {
		f.firstRefusal = time.Time{}
		return !beforeFailback(step) || time.Since(f.first) < retryLimit
	}
	bothOff := returned && (step == StepRestore || step == StepStart)
	if errors.Is(err, vcenter.ErrLogin) {
		f.firstRefusal, f.firstLogin = time.Time{}, cmp.Or(f.firstLogin, time.Now())
		return bothOff && time.Since(f.firstLogin) < loginLimit
	}
	f.firstRefusal = cmp.Or(f.firstRefusal, time.Now())
	return bothOff && time.Since(f.firstRefusal) < refusalLimit
}

func beforeFailback(s Step) bool {
	return slices.Contains([]Step{StepCreate, StepBoot, StepRescue, StepReplicate, StepFailback}, s)
}

// fail notes the error of a step, and chooses the next one.
func (j *Job) fail(step Step, err error, retry bool) {
	switch j.Problem = nil; {
	case j.Step != step: // The step's success was stored, and only the answer was lost.
	case beforeFailback(j.Step) && j.Cancelled:
		j.Step = StepRestore
	case retry:
		j.Problem = failureOf(err)
	case beforeFailback(j.Step):
		j.Step, j.Failure = StepRestore, failureOf(err)
	case j.Step == StepRestore: // An image that cannot be deleted must not keep the server off.
		j.Step, j.Cleanup = j.afterRestore(), failureOf(err)
	default:
		j.Step, j.Failure = Finished, failureOf(err)
	}
}

func (j *Job) afterRestore() Step {
	if j.Returned == 0 || j.NoMachine {
		return Finished
	}
	return StepStart
}

// attempt performs the current step once, and records its success.
func (w *worker) attempt(ctx context.Context) error {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	go func(started Job) {
		defer stop()
		for range uptime.Every(ctx, pollInterval) {
			if !slices.ContainsFunc(w.store.Active(), func(j Job) bool {
				return j.ID == started.ID && j.Node == w.node && !(j.Cancelled && beforeFailback(started.Step))
			}) {
				return
			}
		}
	}(w.job)
	return w.site.Attempt(ctx, &w.job, func(stepCtx context.Context) error {
		next, err := w.step(stepCtx)
		if err != nil {
			return err
		}
		return w.record(stepCtx, func(j *Job) { j.Step, j.Problem = next, nil })
	})
}
