package thin

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/ship"
	"github.com/redoubt-dr/redoubt/target/peers"
	"github.com/redoubt-dr/redoubt/timeline"
)

// Loop keeps the history of the groups that this node owns as their policies
// say, until the context of New is over.
func (th *Thinner) Loop() {
	tried, behind := map[redoubt.GroupID]time.Time{}, map[redoubt.GroupID]bool{}
	for range uptime.Aligned(th.ctx, th.o.Tick) {
		for _, n := range th.o.Catalog.Nodes() {
			th.givenUp(n.ID) // It notices a node that was up between two passes.
		}
		for th.round(tried, behind) {
		}
	}
}

// round gives a turn to each group whose pass is due or whose compaction is behind, and reports
// whether any still is.
func (th *Thinner) round(tried map[redoubt.GroupID]time.Time, behind map[redoubt.GroupID]bool) (more bool) {
	for _, g := range th.o.Catalog.Groups() {
		if g.Owner != th.o.Self || g.Baseline == 0 {
			th.noteRetain(g.ID, nil) // no later pass of this node would clear an old error
			continue
		}
		var err error
		// A pass under way goes on at once, a new one is made at intervals.
		if th.o.Catalog.Retention(g.ID).Plan != nil || time.Since(tried[g.ID]) >= th.o.Every {
			tried[g.ID] = time.Now()
			err = th.prune(th.ctx, g.ID)
		} else if !behind[g.ID] {
			continue
		}
		if behind[g.ID] = false; err == nil {
			behind[g.ID], err = th.compact(th.ctx, g.ID, false)
		}
		// The catalog refuses both during a failover. That is expected, and would be reported until the next pass.
		if now, _ := th.o.Catalog.Group(g.ID); errors.Is(err, redoubt.ErrState) && (failingOver(&g) || failingOver(&now)) {
			err = nil
		}
		th.noteRetain(g.ID, err)
		more = more || behind[g.ID]
	}
	return more && th.ctx.Err() == nil
}

func failingOver(g *catalog.Group) bool {
	return g.State == catalog.StateFailingOver || g.State == catalog.StateFailoverCommitPending
}

// noteRetain remembers why a group is not thinned, and says it once.
func (th *Thinner) noteRetain(id redoubt.GroupID, err error) {
	if superseded(err) || th.ctx.Err() != nil {
		err = nil
	}
	th.mu.Lock()
	before := th.stuck[id]
	if err == nil {
		delete(th.stuck, id)
	} else {
		th.stuck[id] = err
	}
	th.mu.Unlock()
	if err != nil && (before == nil || before.Error() != err.Error()) {
		th.o.Logger.Warn("cannot prune old recovery points; will retry", "group", id, "err", err, "hint", redoubt.Hint(err))
	}
}

// superseded reports whether a pass failed only because something else came first. It is planned again.
func superseded(err error) bool { return errors.Is(err, redoubt.ErrFenced) }

// Retain carries out the group's policy as far as it is due: it ends the pass
// under way, if there is one, then makes the next one and carries it out, and compacts all that it
// can. Only the group's owner may. ErrState: the clock went forward too far, or the group
// is in a failover.
func (th *Thinner) Retain(ctx context.Context, id redoubt.GroupID) error {
	err := th.prune(ctx, id)
	for more := err == nil; more; {
		more, err = th.compact(ctx, id, true)
	}
	return err
}

// prune is Retain without compaction.
func (th *Thinner) prune(ctx context.Context, id redoubt.GroupID) error {
	if leader, remote := th.prunedElsewhere(id); remote {
		_, err := th.askLeader(ctx, leader, id, methodRetain, []byte(id))
		return err
	}
	return th.retainHere(ctx, id)
}

// compact is compactHere on the node that prunes the group.
func (th *Thinner) compact(ctx context.Context, id redoubt.GroupID, eager bool) (more bool, _ error) {
	if leader, remote := th.prunedElsewhere(id); remote && th.packsSupported() {
		return th.askLeader(ctx, leader, id, methodCompact, peers.Encode(compactRequest{id, eager}))
	}
	return th.compactHere(ctx, id, eager)
}

// retainHere is prune on the node that prunes the group. On other nodes it does nothing.
func (th *Thinner) retainHere(ctx context.Context, id redoubt.GroupID) error {
	th.retaining.Lock()
	defer th.retaining.Unlock()
	if err := th.runPass(ctx, id); err != nil {
		return err
	}
	begun, err := th.Begin(ctx, id)
	if err != nil || !begun {
		return err
	}
	return th.runPass(ctx, id)
}

// Begin stores the next pass, if anything can go; it reports whether it did. Only the
// node that prunes the group does: its owner, or the leader if it has a lock.
func (th *Thinner) Begin(ctx context.Context, id redoubt.GroupID) (bool, error) {
	g, err := th.o.History.CurrentGroup(ctx, id)
	if err != nil || th.pruner(&g) != th.o.Self || g.Baseline == 0 {
		return false, err
	}
	if err := th.setDefault(ctx, &g); err != nil {
		return false, err
	}
	now := th.o.History.Clock(&g)
	if now > th.o.Catalog.Retention(id).Clock {
		if _, err := th.o.Cluster.Propose(ctx, catalog.AdvanceClock{Group: id, To: now}); err != nil {
			return false, err
		}
	}
	o, err := th.decide(ctx, id, nil, th.o.Catalog.Retention(id).Clock)
	if err != nil {
		return false, err
	}
	changes, err := o.changes(ctx, th)
	if err != nil || len(changes) == 0 {
		return false, err
	}
	var work []catalog.Work
	if !th.compacts(&o.g) {
		work = o.work(th, changes)
	}
	_, err = th.o.Cluster.Propose(ctx, catalog.BeginPlan{Group: id, OwnerTerm: o.g.OwnerTerm, ID: o.r.Plans + 1, Gen: o.r.Gen, Now: o.now,
		Changes: changes, Marks: o.marksKept(changes), Work: work})
	return err == nil, err
}

// setDefault gives a group for which no operator chose a policy that of the site, else this node's.
func (th *Thinner) setDefault(ctx context.Context, g *catalog.Group) (err error) {
	var p *timeline.Policy
	if th.o.Allotted != nil {
		if p, err = th.o.Allotted(th.o.Catalog, g); err != nil {
			return err
		}
	}
	p = cmp.Or(p, th.o.Policy)
	if r := th.o.Catalog.Retention(g.ID); p != nil && !r.Set && !r.Policy.Equal(*p) {
		_, err = th.o.Cluster.Propose(ctx, catalog.SetPolicy{Group: g.ID, Policy: *p, Default: true})
	}
	return err
}

// runPass carries out the pass under way.
func (th *Thinner) runPass(ctx context.Context, id redoubt.GroupID) error {
	comp := ship.NewCompressor(ship.CodecZstd)
	for ctx.Err() == nil {
		g, err := th.o.History.Group(id)
		if err != nil {
			return err
		}
		r := th.o.Catalog.Retention(id)
		if r.Plan == nil || th.pruner(&g) != th.o.Self {
			return nil
		}
		err = th.step(ctx, &g, &r, comp)
		if errors.Is(err, redoubt.ErrGap) || errors.Is(err, redoubt.ErrFenced) {
			// Done before, with an answer that was lost, or the group moved on.
			err = th.o.Cluster.Barrier(ctx)
			if now, ok := th.o.Catalog.Group(id); err == nil && ok && now.OwnerTerm == g.OwnerTerm && now.Epoch == g.Epoch && r.Plan == th.o.Catalog.Retention(id).Plan {
				return &redoubt.Error{Op: "prune the recovery points of group", Object: string(id), Err: redoubt.ErrState, Hint: "the catalog rejected the request to delete the next batch of old segments"}
			}
		}
		if err != nil {
			return err
		}
	}
	return ctx.Err()
}

// Step carries out one step of the pass under way and says in which phase that was;
// 0: there is none. It is what Retain does again and again.
func (th *Thinner) Step(ctx context.Context, id redoubt.GroupID) (catalog.Phase, error) {
	g, err := th.o.History.Group(id)
	if err != nil {
		return 0, err
	}
	r := th.o.Catalog.Retention(id)
	if r.Plan == nil {
		return 0, nil
	}
	return r.Plan.Phase, th.step(ctx, &g, &r, ship.NewCompressor(ship.CodecZstd))
}

func (th *Thinner) step(ctx context.Context, g *catalog.Group, r *catalog.Retention, comp *ship.Compressor) error {
	if r.Plan.Phase == catalog.PhaseAnnounced {
		return th.announce(ctx, g, r)
	}
	k := &worker{th: th, g: g, r: r, x: th.o.History.Reach(g, r), pass: r.Plan, comp: comp}
	return k.step(ctx)
}

// announce asks all nodes which points they read, and lets the pass go on
// without those.
func (th *Thinner) announce(ctx context.Context, g *catalog.Group, r *catalog.Retention) error {
	open, err := th.askLeases(ctx, g.ID, r.Plan.ID)
	if err != nil {
		return err
	}
	c := catalog.AdvancePlan{Group: g.ID, OwnerTerm: g.OwnerTerm, ID: r.Plan.ID}
	before, _ := th.o.Catalog.Timeline(g.ID)
	before.Tracks = r.Plan.Before
	for p := range open {
		p = g.Written(p)
		if r.Has(p) || !before.Tracks.Has(p) {
			continue
		}
		at, err := before.TimeOf(p, th.o.History.Times(ctx, g))
		if err != nil {
			return err
		}
		c.Open = append(c.Open, catalog.OpenPoint{Position: p, Time: at})
	}
	_, err = th.o.Cluster.Propose(ctx, c)
	return err
}

// State returns what is kept of a group, and why it is not thinned at
// present, if it is not, as far as this node knows: only the owner thins.
func (th *Thinner) State(id redoubt.GroupID) (r catalog.Retention, stuck error, err error) {
	if _, err := th.o.History.Group(id); err != nil {
		return r, nil, err
	}
	th.mu.Lock()
	defer th.mu.Unlock()
	return th.o.Catalog.Retention(id), th.stuck[id], nil
}

// ConfirmClock says that the clocks are right: the time of the newest write, however
// far it is from the one before, or for a group that is not protected this node's. It
// returns what retention reckons with from now on.
func (th *Thinner) ConfirmClock(ctx context.Context, id redoubt.GroupID) (time.Time, error) {
	g, err := th.o.History.CurrentGroup(ctx, id)
	if err != nil {
		return time.Time{}, err
	}
	to := th.o.History.ClockNow(&g)
	_, err = th.o.Cluster.Propose(ctx, catalog.AdvanceClock{Group: id, To: to, Confirm: true})
	return time.Unix(0, to), err
}

// throttle waits as long as n bytes may take on top of ingest.
func (th *Thinner) throttle(n int64) { _ = th.o.Pace.Wait(th.ctx, n) } // its error is the end of th
