package operation

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
)

const gone = 10 * time.Second

// bed is a real catalog with a run of three steps, a, b and c, that node n1 began, and
// nodes that can be killed. Time passes only when all wait.
type bed struct {
	*testing.T
	local  *catalog.Local
	mu     sync.Mutex
	dead   redoubt.NodeID
	lose   func(c catalog.Command) (before, after error) // of a proposal: before it is applied, or its answer
	act    func(ctx context.Context, step string) error
	did    []string // "NODE STEP"
	causes []error  // for which steps were given up
	left   int
}

func newBed(t *testing.T) *bed {
	b := newIdleBed(t)
	b.begin()
	return b
}

// newIdleBed has the plan, and no run of it yet.
func newIdleBed(t *testing.T) *bed {
	b := &bed{T: t, local: catalog.NewLocal(), act: func(context.Context, string) error { return nil }, lose: func(catalog.Command) (before, after error) { return nil, nil }}
	b.must(catalog.PutRecoveryPlan{Name: "p", Text: []byte("text")})
	return b
}

func (b *bed) begin() {
	b.must(catalog.StartRun{Plan: "p", Version: 1, Number: 1, Kind: catalog.RunPlanned, Direction: catalog.RunFailover, Holder: "n1",
		Steps: []catalog.NewStep{{Key: "a", Type: catalog.TaskScript}, {Key: "b", Type: catalog.TaskScript}, {Key: "c", Type: catalog.TaskScript}}})
}

func (b *bed) must(c catalog.Command) {
	b.Helper()
	if _, err := b.local.Propose(b.Context(), c); err != nil {
		b.Fatal(err)
	}
}

func (b *bed) run() catalog.Run {
	r, _ := b.local.Catalog().Run("p", 1)
	return r
}

// event is what happens to the run; term 0 is an operator's word.
func event(term uint64, ev catalog.RunEvent, key string, st catalog.TaskState) catalog.Command {
	return catalog.AdvanceRun{Plan: "p", Number: 1, Term: term, Event: ev, Step: catalog.RunStep{Key: key, Type: catalog.TaskScript, State: st}}
}

// node is a process of a node.
type node struct {
	*catalog.Local
	b  *bed
	id redoubt.NodeID
}

func (n node) Propose(ctx context.Context, c catalog.Command) (any, error) {
	before, after := n.b.lose(c)
	if before != nil || ctx.Err() != nil {
		return nil, errors.Join(before, ctx.Err())
	}
	v, err := n.Local.Propose(ctx, c)
	return v, errors.Join(err, after)
}

func (n node) Alive(id redoubt.NodeID) bool { return id != n.b.dead }
func (n node) IsLeader() bool               { return n.id == "n2" }

// open starts a node's driver, whose kind may be changed. It ends with the test.
func (b *bed) open(id redoubt.NodeID, change func(k *Kind)) *Driver {
	n := node{b.local, b, id}
	k := Kind{
		Is: func(o *catalog.OperationRecord) bool { return o.Plan == "p" }, Heir: func(*catalog.OperationRecord) bool { return n.IsLeader() }, Gone: gone,
		Claim: func(o *catalog.OperationRecord, node redoubt.NodeID, _ time.Time) catalog.Command {
			return catalog.ClaimRun{Plan: "p", Number: 1, Node: node, Term: o.Term}
		},
		Work: func(o *catalog.OperationRecord, _ redoubt.NodeID) Work { return &work{n, o.Term} },
	}
	if change != nil {
		change(&k)
	}
	ctx, end := context.WithCancel(context.Background())
	d := Open(ctx, Options{ID: id, Cluster: n, Kind: k})
	b.Cleanup(func() { end(); d.Wait() })
	return d
}

// work does a, b and c one after the other.
type work struct {
	node
	term uint64
}

func (w *work) Left() {
	w.b.mu.Lock()
	defer w.b.mu.Unlock()
	w.b.left++
}

func (w *work) Next(context.Context) ([]Step, error) {
	r := w.b.run()
	i := slices.IndexFunc(r.Steps, func(s catalog.RunStep) bool { return s.State != catalog.TaskDone })
	if i < 0 {
		return []Step{{Do: func(context.Context) (catalog.Command, error) {
			return event(w.term, catalog.EventConclude, "", catalog.TaskPending), nil
		}}}, nil
	}
	key := r.Steps[i].Key
	return []Step{{Name: key, Do: func(ctx context.Context) (catalog.Command, error) {
		if _, err := w.Propose(ctx, event(w.term, catalog.EventBegin, key, catalog.TaskPending)); err != nil {
			return nil, err
		}
		err := w.b.act(ctx, key)
		w.b.mu.Lock()
		defer w.b.mu.Unlock()
		w.b.did = append(w.b.did, string(w.id)+" "+key)
		if ctx.Err() != nil {
			w.b.causes = append(w.b.causes, context.Cause(ctx))
		}
		return event(w.term, catalog.EventFinish, key, catalog.TaskDone), err
	}}}, nil
}

func (b *bed) steps() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return strings.Join(b.did, ", ")
}

// Who carries an operation out, by what a node knows of it.
func TestWhoDrives(t *testing.T) {
	for _, c := range []struct {
		what string
		view view
		want task
	}{
		{"what this process holds goes on", view{mine: true, held: true}, goOn},
		{"what this node held before a restart is claimed", view{mine: true}, claimIt},
		{"another node that answers is left alone", view{heir: true}, leaveIt},
		{"a holder that is gone is replaced by the heir", view{gone: true, heir: true}, claimIt},
		{"and by no other node", view{gone: true}, leaveIt},
		{"without a majority nothing is done", view{mine: true, held: true, alone: true}, leaveIt},
		{"nor claimed", view{gone: true, heir: true, alone: true}, leaveIt},
		{"a client's request does the steps itself", view{mine: true, held: true, reserved: true}, leaveIt},
	} {
		if got := c.view.decide(); got != c.want {
			t.Errorf("%s: %d, want %d", c.what, got, c.want)
		}
	}
}

// When another node takes over: no holder is replaced before it was silent for long enough.
func TestTakeOver(t *testing.T) {
	for _, c := range []struct {
		what   string
		node   redoubt.NodeID
		dead   redoubt.NodeID
		held   bool
		after  time.Duration
		holder redoubt.NodeID
		term   uint64
	}{
		{"begun by this process", "n1", "", true, time.Second, "n1", 1},
		{"begun before a restart", "n1", "", false, time.Second, "n1", 2},
		{"the holder lives", "n2", "", false, time.Hour, "n1", 1},
		{"gone for a moment", "n2", "n1", false, gone - time.Second, "n1", 1},
		{"gone for long", "n2", "n1", false, gone + time.Second, "n2", 2},
		{"gone, but this is not the heir", "n3", "n1", false, time.Hour, "n1", 1},
	} {
		t.Run(c.what, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newIdleBed(t)
				b.dead = c.dead
				d := b.open(c.node, func(k *Kind) {
					k.Enter = func(context.Context, *catalog.OperationRecord) (func(), error) { return func() {}, nil }
				})
				if c.held {
					d.Hold("p/1")
				}
				b.begin()
				time.Sleep(c.after)
				synctest.Wait()
				r := b.run()
				if r.Holder != c.holder || r.Term != c.term {
					t.Errorf("%s holds it under term %d", r.Holder, r.Term)
				}
				if done := r.State == catalog.RunDone; done != (c.holder == c.node) {
					t.Errorf("the run is %s after %s", r.State, b.steps())
				}
			})
		})
	}
}

// What a lost answer, a refusal and a failure of step b lead to.
func TestAnswersThatAreLost(t *testing.T) {
	lost, refused := fmt.Errorf("no answer: %w", redoubt.ErrUnavailable), fmt.Errorf("no: %w", redoubt.ErrState)
	for _, c := range []struct {
		what          string
		at            catalog.RunEvent
		before, after error
		fails         error
		ends          bool // a step that fails ends the run
		steps         string
		state         catalog.RunState
	}{
		{what: "nothing is lost", steps: "n1 a, n1 b, n1 c", state: catalog.RunDone},
		{what: "the record is lost: the step is done again", at: catalog.EventFinish, before: lost, steps: "n1 a, n1 b, n1 b, n1 c", state: catalog.RunDone},
		{what: "its answer is lost: the catalog has it", at: catalog.EventFinish, after: lost, steps: "n1 a, n1 b, n1 c", state: catalog.RunDone},
		{what: "a lost record is no failure", at: catalog.EventFinish, before: lost, ends: true, steps: "n1 a, n1 b, n1 b, n1 c", state: catalog.RunDone},
		{what: "nor is a lost answer", at: catalog.EventFinish, after: lost, ends: true, steps: "n1 a, n1 b, n1 c", state: catalog.RunDone},
		{what: "the record is refused: tried again", at: catalog.EventFinish, before: refused, steps: "n1 a, n1 b, n1 b, n1 c", state: catalog.RunDone},
		{what: "the record is refused: the end", at: catalog.EventFinish, before: refused, ends: true, steps: "n1 a, n1 b", state: catalog.RunStopped},
		{what: "the step fails: tried again", fails: refused, steps: "n1 a, n1 b, n1 b, n1 c", state: catalog.RunDone},
		{what: "the step fails: the end", fails: refused, ends: true, steps: "n1 a, n1 b", state: catalog.RunStopped},
		{what: "the word of the end is lost", at: catalog.EventStop, before: lost, fails: refused, ends: true, steps: "n1 a, n1 b", state: catalog.RunStopped},
		{what: "the answer to the end is lost", at: catalog.EventStop, after: lost, fails: refused, ends: true, steps: "n1 a, n1 b", state: catalog.RunStopped},
	} {
		t.Run(c.what, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newBed(t)
				once := true
				b.lose = func(cmd catalog.Command) (before, after error) {
					if a, ok := cmd.(catalog.AdvanceRun); ok && once && a.Event == c.at && (a.Step.Key == "b" || a.Event == catalog.EventStop) {
						once = false
						return c.before, c.after
					}
					return nil, nil
				}
				failed := false
				b.act = func(_ context.Context, step string) error {
					if step != "b" || failed {
						return nil
					}
					failed = true
					return c.fails
				}
				b.open("n1", func(k *Kind) {
					k.Work = func(o *catalog.OperationRecord, _ redoubt.NodeID) Work {
						return &ending{work{node{b.local, b, "n1"}, o.Term}, c.ends}
					}
				})
				time.Sleep(time.Minute)
				synctest.Wait()
				if r := b.run(); r.State != c.state || b.steps() != c.steps {
					t.Errorf("the run is %s after %s", r.State, b.steps())
				}
			})
		})
	}
}

// ending is a work whose steps may end the run when they fail.
type ending struct {
	work
	ends bool
}

func (w *ending) Next(ctx context.Context) ([]Step, error) {
	steps, err := w.work.Next(ctx)
	if w.ends {
		steps[0].Fail = func(error) catalog.Command { return event(w.term, catalog.EventStop, "", catalog.TaskPending) }
	}
	return steps, err
}

// At every step: an operator's cancel, another node's claim and a client's request stop
// what is under way, and nothing of it is recorded but what is asked for.
func TestStoppedAtEachStep(t *testing.T) {
	for _, step := range []string{"a", "b", "c"} {
		for _, c := range []struct {
			what  string
			stop  func(b *bed, d *Driver)
			late  bool
			cause error
			state catalog.TaskState
		}{
			{"cancelled", func(b *bed, _ *Driver) { b.must(event(0, catalog.EventCancel, "", catalog.TaskPending)) }, false, ErrCancelled, catalog.TaskRunning},
			{"cancelled, and says how far it was", func(b *bed, _ *Driver) { b.must(event(0, catalog.EventCancel, "", catalog.TaskPending)) }, true, ErrCancelled, catalog.TaskDone},
			{"claimed", func(b *bed, _ *Driver) { b.must(catalog.ClaimRun{Plan: "p", Number: 1, Node: "n3", Term: 2}) }, true, ErrMoved, catalog.TaskRunning},
			{"reserved", func(_ *bed, d *Driver) { d.Reserve("p", true) }, true, errReserved, catalog.TaskRunning},
		} {
			t.Run(step+" "+c.what, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					b := newBed(t)
					b.act = func(ctx context.Context, at string) error {
						if at == step {
							<-ctx.Done()
						}
						return nil
					}
					d := b.open("n1", func(k *Kind) {
						k.Work = func(o *catalog.OperationRecord, _ redoubt.NodeID) Work {
							return &late{work{node{b.local, b, "n1"}, o.Term}, c.late}
						}
					})
					time.Sleep(time.Second)
					synctest.Wait()
					c.stop(b, d)
					time.Sleep(time.Minute)
					synctest.Wait()
					r := b.run()
					if got := r.Step(step).State; got != c.state || len(b.causes) != 1 || !errors.Is(b.causes[0], c.cause) || !strings.HasSuffix(b.steps(), "n1 "+step) {
						t.Errorf("step %s is %s, given up for %v, after %s", step, got, b.causes, b.steps())
					}
					if b.left != 1 {
						t.Errorf("left %d times", b.left)
					}
				})
			})
		}
	}
}

type late struct {
	work
	late bool
}

func (w *late) Next(ctx context.Context) ([]Step, error) {
	steps, err := w.work.Next(ctx)
	steps[0].Late = w.late
	return steps, err
}
