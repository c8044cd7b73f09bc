// Package operation carries out long operations: jobs of groups and runs of recovery plans.
//
// What is durable of an operation is in the catalog: its steps with what is done, and its
// holder, the one node that may go on with it, under a term. A Driver runs at every master
// target for each Kind. Whenever the catalog changes, it
//
//   - stops what is over, or was claimed by another node;
//   - goes on with what this process holds;
//   - claims what this node held before it was restarted, and what a holder left that is gone.
//
// A claim raises the term, and the catalog refuses the word of an older one. A driver that
// takes an operation up knows its record only, so each step looks at what is there before it
// acts. A Carrier does one step and has it recorded; see its rules for lost answers.
//
// What the steps are and do is in target/export for jobs and in package plan for runs.
package operation

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/complaint"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
)

// Causes of the context of a step that is given up.
var (
	ErrCancelled = errors.New("the run was cancelled")
	ErrMoved     = errors.New("another node has taken over the run")
	ErrAlone     = fmt.Errorf("this node cannot reach a quorum of nodes: %w", redoubt.ErrUnavailable)

	errReserved = errors.New("background execution of the job was stopped because a user's command has taken it over")
)

// Options are what a Driver needs. All but Logger, Now and Look are required.
type Options struct {
	ID      redoubt.NodeID
	Cluster Cluster
	Kind    Kind
	Logger  *slog.Logger
	Now     func() time.Time
	Look    time.Duration // how often it looks beside every change of the catalog; default 1 s
}

// Driver carries out the operations of one kind that this node holds. Its methods may be
// called concurrently.
type Driver struct {
	o       Options
	ctx     context.Context
	wg      sync.WaitGroup
	carrier Carrier

	mu       sync.Mutex
	mine     map[string]uint64    // operation: the term under which this process holds it
	drives   map[string]*drive    // under way
	silent   map[string]time.Time // operation: since when its holder does not answer
	reserved map[string]int       // group or plan: see Reserve
	contact  time.Time            // last answer of a majority
}

// Open returns a Driver that works until ctx is done.
func Open(ctx context.Context, o Options) *Driver {
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	if o.Now == nil {
		o.Now = time.Now
	}
	o.Look = cmp.Or(o.Look, time.Second)
	causes := &complaint.Causes{}
	d := &Driver{o: o, ctx: ctx, mine: map[string]uint64{}, drives: map[string]*drive{}, silent: map[string]time.Time{}, reserved: map[string]int{}, contact: o.Now(),
		carrier: Carrier{Cluster: o.Cluster, Pause: func(ctx context.Context) error { return uptime.Sleep(ctx, o.Look) },
			Warn: func(id, step string, err error) {
				causes.Warn(o.Logger, o.Now(), id+step+err.Error(), "a job or plan run cannot continue; will retry", "operation", id, "step", step, "err", err, "hint", redoubt.Hint(err))
			}}}
	d.wg.Go(d.look)
	if o.Kind.Majority {
		d.wg.Go(d.keepContact)
	}
	return d
}

// Wait returns when nothing is carried out here any more, after the end of the context.
func (d *Driver) Wait() { d.wg.Wait() }

// Hold notes that this process is about to begin an operation under its first term.
func (d *Driver) Hold(id string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.mine[id] = 1
}

// Reserve keeps operations on a group or plan from being begun here until release: the
// caller does their steps. With stop, what is carried out already is given up.
func (d *Driver) Reserve(on string, stop bool) (release func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.reserved[on]++
	for _, dr := range d.drives {
		if stop && subject(&dr.op) == on {
			dr.stop(errReserved)
		}
	}
	return func() {
		d.mu.Lock()
		defer d.mu.Unlock()
		if d.reserved[on]--; d.reserved[on] == 0 {
			delete(d.reserved, on)
		}
	}
}

// subject is the group or plan that the operation is on.
func subject(o *catalog.OperationRecord) string { return cmp.Or(o.Plan, string(o.Group)) }

// look compares what is carried out here with what should be, until the end.
func (d *Driver) look() {
	t := time.NewTimer(uptime.UntilTick(d.o.Look))
	defer t.Stop()
	for {
		changed := d.o.Cluster.Catalog().Changed()
		now := d.underWay()
		d.stopStale(now)
		for _, o := range now {
			d.consider(o)
		}
		select {
		case <-d.ctx.Done():
			return
		case <-changed:
		case <-t.C:
			t.Reset(uptime.UntilTick(d.o.Look))
		}
	}
}

// underWay returns the unfinished operations of the driver's kind, by ID.
func (d *Driver) underWay() map[string]*catalog.OperationRecord {
	found := map[string]*catalog.OperationRecord{}
	list := d.o.Cluster.Catalog().Operations(catalog.OperationFilter{UnderWay: true})
	for i := range list {
		if o := &list[i]; o.Driven && d.o.Kind.Is(o) {
			found[o.ID()] = o
		}
	}
	return found
}

// stopStale ends what is over, what has another holder, and what is in another phase.
func (d *Driver) stopStale(now map[string]*catalog.OperationRecord) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for id, dr := range d.drives {
		switch o := now[id]; {
		case o == nil, o.State != dr.op.State:
			dr.stop(ErrCancelled)
		case dr.term != 0 && o.Term > dr.term:
			dr.stop(ErrMoved)
		}
	}
	for id := range d.silent {
		if now[id] == nil {
			delete(d.silent, id)
		}
	}
}

// consider begins to carry out an operation if that is this node's task.
func (d *Driver) consider(o *catalog.OperationRecord) {
	d.mu.Lock()
	defer d.mu.Unlock()
	id := o.ID()
	v := view{
		mine: o.Holder == d.o.ID, held: d.mine[id] == o.Term && !d.o.Kind.Reclaim,
		gone: d.quiet(o) >= d.o.Kind.Gone, alone: d.alone(), reserved: d.reserved[subject(o)] > 0,
	}
	v.heir = v.gone && d.o.Kind.Heir(o)
	todo := v.decide()
	if d.drives[id] != nil || todo == leaveIt {
		return
	}
	dr := &drive{d: d, op: *o}
	var ctx context.Context
	ctx, dr.stop = context.WithCancelCause(d.ctx)
	if todo == goOn {
		dr.term = o.Term
	}
	d.drives[id] = dr
	d.wg.Go(func() {
		dr.run(ctx)
		dr.stop(nil)
		d.mu.Lock()
		delete(d.drives, id)
		d.mu.Unlock()
	})
}

// view is what decides whether this node carries an operation out.
type view struct {
	mine     bool // this node is the holder
	held     bool // under a term of this process
	gone     bool // the holder has been silent for long enough
	heir     bool // this node may take its place
	alone    bool // no majority answers
	reserved bool // a client's request does the steps
}

type task int

const (
	leaveIt task = iota
	goOn         // under the present term
	claimIt      // under a new one
)

func (v view) decide() task {
	switch {
	case v.alone || v.reserved:
		return leaveIt
	case v.mine && v.held:
		return goOn
	case v.mine, v.gone && v.heir:
		return claimIt
	}
	return leaveIt
}

// quiet returns for how long the holder has not answered; mu is held.
func (d *Driver) quiet(o *catalog.OperationRecord) time.Duration {
	id := o.ID()
	if o.Holder == d.o.ID || d.o.Cluster.Alive(o.Holder) {
		delete(d.silent, id)
		return -1
	}
	if _, ok := d.silent[id]; !ok {
		d.silent[id] = d.o.Now()
	}
	return d.o.Now().Sub(d.silent[id])
}

// idleRounds is the number of keepContact's rounds between two barriers of an idle leader. The
// cluster's watchdog notices a hung disk only while something is written to it.
const idleRounds = 4

// keepContact asks for a majority again and again. Without one, another node may claim
// what is carried out here: it is given up before that.
//
// Each barrier costs every node an fsync, so none is needed while no operation is under way. The
// time without contact then counts from the last such check, as it does from a start. That is safe
// because a drive passes a barrier of its own before its first step.
func (d *Driver) keepContact() {
	gone := d.o.Kind.Gone
	for round := 1; uptime.Sleep(d.ctx, gone/8) == nil; round++ {
		if checked := d.o.Now(); len(d.underWay()) == 0 {
			d.mu.Lock()
			d.contact = checked
			d.mu.Unlock()
			if round%idleRounds != 0 || !d.o.Cluster.IsLeader() {
				continue
			}
		}
		ctx, cancel := context.WithTimeout(d.ctx, gone/4)
		err := d.o.Cluster.Barrier(ctx)
		cancel()
		d.mu.Lock()
		if err == nil {
			d.contact = d.o.Now()
		}
		if d.alone() {
			for _, dr := range d.drives {
				dr.stop(ErrAlone)
			}
		}
		d.mu.Unlock()
	}
}

// alone reports whether nothing may be carried out here; mu is held.
func (d *Driver) alone() bool {
	return d.o.Kind.Majority && d.o.Now().Sub(d.contact) >= d.o.Kind.Gone/2
}
