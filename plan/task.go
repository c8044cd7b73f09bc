package plan

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
)

// do carries out one step and returns the record of how it went; nil: an operator has
// recorded it.
func (w *work) do(ctx context.Context, s Step) (catalog.Command, error) {
	r, err := w.now()
	if err != nil {
		return nil, err
	}
	st := r.Step(s.Key)
	if st == nil || st.Type != s.Type {
		return nil, &redoubt.Error{Op: "execute run", Object: w.id, Err: fmt.Errorf("step %s is missing from the stored record of this plan run, or has another type there: %w", s.Key, redoubt.ErrVersion), Hint: "run the same version on all nodes"}
	}
	switch s.Type {
	case catalog.TaskConfirm:
		return w.await(ctx, s, st)
	case catalog.TaskGroup:
		return w.move(ctx, s, st)
	case catalog.TaskClose:
		return w.close(ctx, s, r)
	}
	return w.script(ctx, s, r, st)
}

// await waits for an operator.
func (w *work) await(ctx context.Context, s Step, st *catalog.RunStep) (catalog.Command, error) {
	if st.State != catalog.TaskWaiting {
		if err := w.begin(ctx, s, 0); err != nil {
			return nil, err
		}
	}
	w.log.Info("a plan step is waiting for a confirmation", "step", s.Key, "question", s.Action.Confirm)
	here := w.d.o.Now()
	for {
		changed := w.d.o.Cluster.Catalog().Changed()
		r, err := w.now()
		if err != nil {
			return nil, err
		}
		if st = r.Step(s.Key); st.State != catalog.TaskWaiting {
			return nil, nil
		}
		left := time.Hour
		if limit := s.Limit(); limit > 0 {
			now := w.d.o.Now()
			// Also by this node's own waiting: the clock may have been set back since it began.
			left = limit - max(now.Sub(time.Unix(0, st.Started)), now.Sub(here))
			if left <= 0 {
				return w.result(s, nil, Output{}, &redoubt.Error{Op: "get a confirmation for step", Object: s.Key, Err: fmt.Errorf("no operator answered within %s: %w", limit, redoubt.ErrUnavailable)}), nil
			}
		}
		select {
		case <-changed:
		case <-time.After(left):
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}

// move opens a group, or fails it over or back.
func (w *work) move(ctx context.Context, s Step, st *catalog.RunStep) (catalog.Command, error) {
	g, ok := w.d.o.Cluster.Catalog().Group(redoubt.GroupID(s.Group.Name))
	if !ok {
		if err := w.begin(ctx, s, 0); err != nil {
			return nil, err
		}
		return w.result(s, nil, Output{}, &redoubt.Error{Op: "find group", Object: s.Group.Name, Err: redoubt.ErrNotFound, Hint: "run `redoubt group list` to list the groups"}), nil
	}
	s.Node = w.place(s, &g, st)
	if err := w.begin(ctx, s, g.Epoch); err != nil {
		return nil, err
	}
	r, err := w.now()
	if err != nil {
		return nil, err
	}
	m := moveOf(s, r)
	w.log.Info("starting a group's failover, failback or test", "step", s.Key, "node", s.Node, "point", r.Point)
	warned := &warnings{}
	ds, err := w.d.o.Site.Move(context.WithValue(ctx, warningsKey{}, warned), m)
	if ds == nil {
		ds = []Disk{}
	}
	record := w.result(s, ds, Output{}, err)
	record.Step.Hint = warned.appendTo(record.Step.Hint)
	return Event(record), nil
}

// place says which node opens the group: the one that began to, the plan's, the
// Placer's, or the owner of its stream. One that is dead is replaced if the plan names none that exists.
func (w *work) place(s Step, g *catalog.Group, st *catalog.RunStep) string {
	named := s.Node != "" && s.Gone == ""
	if st.Node != "" && (named || w.d.o.Cluster.Alive(st.Node)) {
		return string(st.Node)
	}
	switch placed := w.placed(g.ID); {
	case s.Node != "":
		return s.Node
	case placed != "":
		return string(placed)
	case w.d.o.Cluster.Alive(g.Owner):
		return string(g.Owner)
	}
	return string(w.d.o.ID)
}

// placed returns the Placer's node for a group, or "". All groups are placed together, and again only
// if the group's node has failed, because the figures change as the groups open.
func (w *work) placed(id redoubt.GroupID) redoubt.NodeID {
	placer, ok := w.d.o.Site.(Placer)
	r, err := w.now()
	if !ok || err != nil || r.Direction == catalog.RunFailback {
		return ""
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if node := w.nodes[id]; node == "" || !w.d.o.Cluster.Alive(node) {
		w.nodes = placer.Place(w.all)
	}
	return w.nodes[id]
}

func moveOf(s Step, r *catalog.Run) Move {
	m := Move{Run: r.ID(), Group: redoubt.GroupID(s.Group.Name), Kind: r.Kind, Direction: r.Direction, Point: r.Point, Node: redoubt.NodeID(s.Node), Hydrate: s.Group.Hydrate, NoMachine: s.Group.NoMachine, By: r.By,
		CreateVM: s.Group.CreateVM, RescueAddress: s.Group.RescueAddress}
	if st := r.Step(s.Stage + "/group/" + s.Group.Name); st != nil {
		m.Before, m.Attempt = redoubt.Epoch(st.Mark), st.Attempt
		if s.Undoing() {
			m.Node = st.Node
		}
	}
	return m
}

// close takes back what a group's step did. What a node that cannot be reached
// may have open is closed later: the others do not wait for it.
func (w *work) close(ctx context.Context, s Step, r *catalog.Run) (catalog.Command, error) {
	m := moveOf(s, r)
	s.Node = string(m.Node)
	if m.Attempt == 0 {
		return w.nothing(ctx, s, "the group's disks were never opened")
	}
	if err := w.begin(ctx, s, 0); err != nil {
		return nil, err
	}
	note, err := w.d.o.Site.Close(ctx, m)
	if err != nil {
		w.mu.Lock()
		w.failed[s.Key] = !errors.Is(err, redoubt.ErrUnavailable) && !errors.Is(err, context.DeadlineExceeded)
		w.mu.Unlock()
	}
	return w.result(s, nil, Output{Tail: []byte(note), Bytes: uint64(len(note))}, err), nil
}

// nothing records that there was nothing to do.
func (w *work) nothing(ctx context.Context, s Step, note string) (catalog.Command, error) {
	if err := w.begin(ctx, s, 0); err != nil {
		return nil, err
	}
	return w.result(s, nil, Output{Tail: []byte(note), Bytes: uint64(len(note))}, nil), nil
}

// script runs a script, also again if it was under way when the node that
// carried the run out died.
func (w *work) script(ctx context.Context, s Step, r *catalog.Run, st *catalog.RunStep) (catalog.Command, error) {
	if s.Undoing() && !begun(r, s.Stage) {
		return w.nothing(ctx, s, "no step of this stage was started")
	}
	if err := w.begin(ctx, s, 0); err != nil {
		return nil, err
	}
	if s.Node == "" {
		return w.result(s, nil, Output{}, noSubstitute(w.id, s)), nil
	}
	addresses, err := w.addresses(ctx, r, s.Undoing())
	if err != nil {
		return w.result(s, nil, Output{}, err), nil
	}
	shares, err := w.shares(ctx, r, s.Undoing())
	if err != nil {
		return w.result(s, nil, Output{}, err), nil
	}
	env, err := environ(r, s, st.Attempt+1, addresses, shares)
	if err != nil {
		return w.result(s, nil, Output{}, err), nil
	}
	w.log.Info("running a plan script", "step", s.Key, "node", s.Node, "script", s.Action.Script)
	out, err := w.d.o.Site.Script(ctx, Script{Run: w.id, Step: s.Key, Node: redoubt.NodeID(s.Node), Name: s.Action.Script, Args: s.Action.Args, Env: env,
		Limit: s.Limit(), Leave: s.Action.Leave})
	mayQuoteArguments := len(s.Action.Args) > 0 && len(out.Tail) > 0
	if errors.Is(err, redoubt.ErrScript) && mayQuoteArguments { // The hint has the last line of output, and reaches events and alerts.
		err = &redoubt.Error{Op: "complete step", Object: s.Key, Err: err, Hint: "an operator can read the script's output with redoubt plan status " + w.id}
	}
	return w.result(s, nil, out, err), nil
}

// begun reports whether a step of the stage, other than its cleanup, was tried.
func begun(r *catalog.Run, stage string) bool {
	for i := range r.Steps {
		st := &r.Steps[i]
		if name, _, _ := strings.Cut(st.Key, "/"); name == stage && st.Attempt > 0 && st.Type != catalog.TaskSweep && st.Type != catalog.TaskClose {
			return true
		}
	}
	return false
}
