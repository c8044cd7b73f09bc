package plan

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/cluster/operation"
	"github.com/redoubt-dr/redoubt/internal/base/backoff"
)

// ErrCancelled is the cause of the context of a step whose run was cancelled.
var ErrCancelled = operation.ErrCancelled

// work is one phase of a run that this node holds under one term: its steps, or its cleanup.
type work struct {
	d      *Driver
	id     string
	plan   string
	number uint64
	term   uint64
	phase  string // the state of the run
	log    *slog.Logger

	retry  backoff.Delay // before groups are closed again
	mu     sync.Mutex
	all    []Step                             // of the run, as Next has last relocated them
	nodes  map[redoubt.GroupID]redoubt.NodeID // see placed
	failed map[string]bool                    // groups that this process could not close; true: another attempt would end in the same way
}

func (d *Driver) work(r *catalog.OperationRecord) *work {
	return &work{d: d, id: r.ID(), plan: r.Plan, number: r.Number, term: r.Term, phase: r.State, log: d.o.Logger.With("run", r.ID()),
		retry: backoff.Delay{Min: time.Second, Max: 30 * time.Second}, failed: map[string]bool{}}
}

// Left does nothing: a run leaves nothing behind that only its holder has.
func (w *work) Left() {}

// Next returns what has no result yet of the first stage that is not over, or what ends
// the phase.
func (w *work) Next(ctx context.Context) ([]operation.Step, error) {
	for {
		r, err := w.now()
		if err != nil {
			return nil, err
		}
		p, err := Stored(r.Text)
		if err != nil { // it was valid when it was stored: by another version
			if r.State != catalog.RunRunning {
				return nil, err
			}
			w.log.Warn("cannot read the recovery plan that is being run", "err", err, "hint", redoubt.Hint(err))
			return w.ends(catalog.EventStop), nil
		}
		all := Relocate(ctx, w.d.o.Cluster.Catalog(), w.d.o.Site, r, p.Steps(r.Kind, r.Direction))
		w.mu.Lock()
		w.all = all
		w.mu.Unlock()
		steps, event := due(r, all, w.gaveUp)
		switch {
		case len(steps) > 0:
			return w.steps(steps), nil
		case r.State == catalog.RunRunning || !w.closeAgain():
			return w.ends(event), nil
		}
		if err := w.retry.Wait(ctx); err != nil {
			return nil, err
		}
	}
}

// due returns the steps that a run carries out next, at the same time, or without any the
// event that ends its phase. gaveUp says of a group that could not be closed whether that is
// to be left for the present.
func due(r *catalog.Run, steps []Step, gaveUp func(key string) bool) (next []Step, end catalog.RunEvent) {
	undoing := r.State == catalog.RunUndoing
	for _, batch := range Batches(steps) {
		if batch[0].Undoing() != undoing {
			continue
		}
		stop := false
		for _, s := range batch {
			st := r.Step(s.Key)
			switch {
			case st == nil:
				next = append(next, s) // it will say so
			case st.State == catalog.TaskDone || st.State == catalog.TaskSkipped:
			case st.State != catalog.TaskFailed:
				next = append(next, s)
			case undoing && s.Type == catalog.TaskSweep: // what it was for is closed all the same
			case undoing:
				if !gaveUp(s.Key) {
					next = append(next, s)
				}
			default:
				stop = stop || s.stops(r.Kind)
			}
		}
		if len(next) > 0 {
			return next, 0
		}
		if stop {
			return nil, catalog.EventStop
		}
	}
	return nil, catalog.EventConclude
}

func (w *work) gaveUp(key string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	_, ok := w.failed[key]
	return ok
}

// closeAgain reports whether groups are to be closed again that could not be reached.
func (w *work) closeAgain() (again bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for key, settled := range w.failed {
		if !settled {
			delete(w.failed, key)
			again = true
		}
	}
	return again
}

func (w *work) steps(steps []Step) (out []operation.Step) {
	for _, s := range steps {
		out = append(out, operation.Step{Name: s.Key, Late: true, Do: func(ctx context.Context) (catalog.Command, error) { return w.do(ctx, s) }})
	}
	return out
}

// ends is the step that records the end of the phase.
func (w *work) ends(ev catalog.RunEvent) []operation.Step {
	return []operation.Step{{Do: func(context.Context) (catalog.Command, error) { return w.event(ev, catalog.RunStep{}), nil }}}
}

// now returns the run as it is, or an error if this node does not hold it any more in this phase.
func (w *work) now() (*catalog.Run, error) {
	r, ok := w.d.o.Cluster.Catalog().Run(w.plan, w.number)
	switch {
	case !ok || r.Term != w.term:
		return nil, operation.ErrMoved
	case r.State.String() != w.phase:
		return nil, ErrCancelled
	}
	return &r, nil
}

func (w *work) begin(ctx context.Context, s Step, before redoubt.Epoch) error {
	_, err := w.d.o.Cluster.Propose(ctx, w.event(catalog.EventBegin, catalog.RunStep{Key: s.Key, Node: redoubt.NodeID(s.Node), Mark: uint64(before)}))
	return err
}

// result returns the record of how a step went.
func (w *work) result(s Step, ds []Disk, out Output, failure error) catalog.AdvanceRun {
	st := catalog.RunStep{Key: s.Key, Node: redoubt.NodeID(s.Node), State: catalog.TaskDone, Bytes: out.Bytes, Digest: out.Digest, Output: out.Tail}
	if ds != nil {
		st.Output = formatDisks(ds)
		st.Bytes = uint64(len(st.Output))
	}
	if len(st.Output) > catalog.MaxStepOutput {
		st.Output = nil
		if failure == nil {
			failure = &redoubt.Error{Op: "record which disks were opened by the recovery plan step", Object: s.Key, Err: fmt.Errorf("the list of disks is too long (%d bytes): %w", st.Bytes, redoubt.ErrInvalid), Hint: "split the group, so that each part has fewer disks"}
		}
	}
	if failure != nil {
		st.State, st.Error, st.Hint = catalog.TaskFailed, failure.Error(), redoubt.Hint(failure)
		w.log.Warn("a plan step failed", "step", s.Key, "err", failure, "hint", st.Hint)
	}
	if text := s.Relocated(); text != "" && s.Type != catalog.TaskClose {
		st.Hint = (&warnings{lines: []string{warningPrefix + text}}).appendTo(st.Hint)
	}
	return w.event(catalog.EventFinish, st)
}

func (w *work) event(ev catalog.RunEvent, st catalog.RunStep) catalog.AdvanceRun {
	return Event(catalog.AdvanceRun{Plan: w.plan, Number: w.number, Term: w.term, Event: ev, Now: w.d.o.Now().UnixNano(), Step: st})
}
