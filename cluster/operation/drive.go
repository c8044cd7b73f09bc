package operation

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
)

// drive is one operation that is carried out here, in one phase, under one term.
type drive struct {
	d    *Driver
	op   catalog.OperationRecord // as it was when it was taken up; written with d.mu held
	term uint64                  // 0 until it is held; written with d.mu held
	stop context.CancelCauseFunc
}

// run claims the operation, unless this process holds it, and carries it from step to step.
func (dr *drive) run(ctx context.Context) {
	k := &dr.d.o.Kind
	if k.Enter != nil {
		leave, err := k.Enter(ctx, &dr.op)
		if err != nil {
			return
		}
		defer leave()
	}
	from := dr.op.Holder
	if dr.term == 0 && !dr.claim(ctx) {
		return
	}
	w := k.Work(&dr.op, from)
	defer w.Left()
	defer dr.stop(nil)
	for dr.next(ctx, w) {
	}
}

// claim makes this node the holder.
func (dr *drive) claim(ctx context.Context) bool {
	d := dr.d
	now, ok := dr.now()
	if !ok || now.Holder != dr.op.Holder {
		return false // it is over, or another node was faster
	}
	dr.hold(now.Term + 1) // before the catalog shows it
	log := d.o.Logger.With("operation", now.ID(), "kind", now.Kind, "from", string(now.Holder), "term", now.Term+1)
	bounded, cancel := context.WithTimeout(ctx, max(d.o.Kind.Gone, time.Second))
	defer cancel()
	if _, err := d.o.Cluster.Propose(bounded, d.o.Kind.Claim(&now, d.o.ID, d.o.Now())); err != nil {
		if ctx.Err() == nil && !errors.Is(err, redoubt.ErrFenced) && !errors.Is(err, redoubt.ErrState) {
			log.Warn("this node cannot take over an interrupted job or recovery plan; will retry", "err", err, "hint", redoubt.Hint(err))
		}
		_ = uptime.Sleep(ctx, d.o.Look)
		return false
	}
	log.Info("this node is executing a job or plan run")
	d.mu.Lock()
	defer d.mu.Unlock()
	dr.op.Holder, dr.op.Term = d.o.ID, now.Term+1
	d.mine[now.ID()] = dr.op.Term
	return true
}

func (dr *drive) hold(term uint64) {
	dr.d.mu.Lock()
	defer dr.d.mu.Unlock()
	dr.term = term
}

// next carries out what is to be done next, and reports whether there may be more.
func (dr *drive) next(ctx context.Context, w Work) bool {
	c := &dr.d.carrier
	if err := c.Cluster.Barrier(ctx); err != nil {
		return c.Pause(ctx) == nil
	}
	if now, ok := dr.now(); !ok || now.Term != dr.op.Term || ctx.Err() != nil {
		return false
	}
	steps, err := w.Next(ctx)
	if err != nil && ctx.Err() == nil {
		c.Warn(dr.op.ID(), "", err)
		return c.Pause(ctx) == nil
	}
	var wg sync.WaitGroup
	for i := range steps {
		wg.Go(func() { c.Step(ctx, dr.d.ctx, &dr.op, &steps[i]) })
	}
	wg.Wait()
	return len(steps) > 0 && ctx.Err() == nil
}

// now returns the operation as it is, if there is still something to carry out in its phase.
func (dr *drive) now() (catalog.OperationRecord, bool) { return find(dr.d.o.Cluster, &dr.op) }

func find(c Cluster, op *catalog.OperationRecord) (catalog.OperationRecord, bool) {
	for _, o := range c.Catalog().Operations(catalog.OperationFilter{UnderWay: true}) {
		if o.Group == op.Group && o.Plan == op.Plan && o.Number == op.Number {
			return o, o.Driven && o.State == op.State
		}
	}
	return catalog.OperationRecord{}, false
}
