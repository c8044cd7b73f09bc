package target

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/target/peers"
	"github.com/redoubt-dr/redoubt/target/thin"
	"github.com/redoubt-dr/redoubt/target/view"
)

// pointOpener opens recovery points. It also tests regularly that this node can open the newest
// point of each group, as a failover would.
type pointOpener struct {
	*localNode
	views  *view.Reader
	leases *thin.Leases
	peers  *peers.Peers
	tick   time.Duration

	readCheck func(catalog.Group) *ReadCheck

	trialMu sync.Mutex
	trials  map[redoubt.GroupID]trial // only trialLoop writes it
}

// View opens the group at a committed position. ErrNotFound if there is no such
// recovery point; the hint says which there are.
func (o *pointOpener) View(ctx context.Context, id redoubt.GroupID, p redoubt.Position) (*view.View, error) {
	return o.openPoint(ctx, id, p, o.history.Check)
}

// openPoint opens a position that check accepts.
func (o *pointOpener) openPoint(ctx context.Context, id redoubt.GroupID, p redoubt.Position, check func(*catalog.Group, redoubt.Position) error) (_ *view.View, err error) {
	g, err := o.group(id)
	if err != nil {
		return nil, err
	}
	// Take the lease first: either pruning sees the lease, or the check sees that the point is gone.
	release := o.leases.Take(id, p)
	defer func() {
		if err != nil {
			release()
		}
	}()
	if err := check(&g, p); err != nil {
		// This node's catalog may be behind.
		if berr := o.node.Barrier(ctx); berr != nil {
			return nil, err
		}
		if g, err = o.group(id); err != nil {
			return nil, err
		}
		if err := check(&g, p); err != nil {
			return nil, err
		}
	}
	return o.views.Open(ctx, &g, p, release)
}

const (
	trialTicks    = 120 // after a successful trial of a group: a minute
	retrialTicks  = 10  // after a failed one
	trialFailures = 3   // in a row before they are reported, so that a node's restart raises no alarm
	trialDisks    = 8   // how many disks of a group are read

	trialLimit  = 200 * time.Millisecond // for the search for missing data
	searchShare = 100                    // the search for lost ranges takes at most this fraction of the time
)

// trial is the result of the last attempt to read a group's newest point on this node.
type trial struct {
	next     time.Time
	failures int // in a row
	err      error

	place  uint64 // chooses what is read; it stays the same while reading fails
	loss   loss   // at the last trial
	spared bool   // the newest point has no lost range

	searchAgain time.Time // for lost ranges, because a segment that is partly lost can lose more
}

// loss is how many segments of a group are lost, and the epoch that it is in.
type loss struct {
	segments uint64
	epoch    redoubt.Epoch
}

// Unreadable returns why this node cannot open the group's newest point. It returns nil if the
// last trial, at most a minute ago, succeeded, or if the group has no point.
func (o *pointOpener) Unreadable(id redoubt.GroupID) error {
	o.trialMu.Lock()
	defer o.trialMu.Unlock()
	if t := o.trials[id]; t.failures >= trialFailures {
		return t.err
	}
	return nil
}

// OnlyOldPointsLost reports whether segments of the group are lost, but its newest point was found
// to need none of their lost parts.
func (o *pointOpener) OnlyOldPointsLost(id redoubt.GroupID) bool {
	o.trialMu.Lock()
	defer o.trialMu.Unlock()
	return o.trials[id].spared
}

// trialLoop tests the newest point of one group after another until ctx is cancelled.
func (o *pointOpener) trialLoop(ctx context.Context) {
	for range uptime.NowAndAligned(ctx, o.tick) {
		of := map[redoubt.GroupID]trial{}
		for _, g := range o.catalog.Groups() {
			t := o.trials[g.ID]
			if l := (loss{o.catalog.Redundancy(g.ID).Lost, g.Epoch}); l != t.loss && l.segments+t.loss.segments > 0 {
				t.loss, t.spared, t.next = l, false, time.Time{}
			}
			if now := time.Now(); !now.Before(t.next) {
				if t.err == nil {
					t.place = rand.Uint64()
				}
				if t.err = o.tryNewest(ctx, &g, &t); ctx.Err() != nil {
					return
				}
				wait := trialTicks
				if t.failures++; t.err == nil {
					t.failures = 0
				} else {
					wait = retrialTicks
				}
				t.next = now.Add(time.Duration(wait) * o.tick)
			}
			of[g.ID] = t
		}
		o.trialMu.Lock()
		o.trials = of
		o.trialMu.Unlock()
	}
}

// TryNewest tests the group's newest point now, instead of returning an earlier result as Unreadable does.
func (o *pointOpener) TryNewest(ctx context.Context, id redoubt.GroupID) error {
	g, err := o.group(id)
	if err != nil {
		return err
	}
	return o.tryNewest(ctx, &g, &trial{place: rand.Uint64(), loss: loss{segments: o.catalog.Redundancy(id).Lost}})
}

// tryNewest opens the newest point and reads a place of its disks, as a failover to
// this node would. What is known to be lost is not left to that chance.
func (o *pointOpener) tryNewest(ctx context.Context, g *catalog.Group, t *trial) error {
	p := g.Committed
	if cut, captured := o.catalog.NewestCut(g.ID); captured {
		p = cut.Position
	}
	if o.history.Check(g, p) != nil {
		return nil // there is none yet, or it lies before a gap, which is reported elsewhere
	}
	if sg, ok := o.catalog.FindSegment(g.ID, p.Epoch, p.LSN); ok && !sg.Lost() {
		answer := 0
		for _, n := range sg.Nodes {
			if o.peers.Answers(n) {
				answer++
			}
		}
		if answer < int(sg.K) {
			return fmt.Errorf("only %d of the nodes that hold the group's newest writes are reachable, and %d are needed: %w", answer, sg.K, redoubt.ErrUnavailable)
		}
	}
	v, err := o.views.Open(ctx, g, p, func() {}) // without a lease: a trial keeps no point
	if err != nil {
		return err
	}
	defer func() { _ = v.Close() }()
	if begun := time.Now(); t.loss.segments > 0 && (!t.spared || begun.After(t.searchAgain)) {
		t.spared = false
		if err := o.readCheck(*g).findLost(ctx, v); err != nil {
			return err
		}
		t.spared, t.searchAgain = true, begun.Add(searchShare*time.Since(begun))
	}
	if err := o.needsMissingNode(ctx, g, v); err != nil {
		return err
	}
	disks := v.Disks()
	for _, d := range disks[:min(len(disks), trialDisks)] {
		e, ok, err := v.NextData(d.ID, (t.place%d.Size)&^4095)
		if err == nil && !ok {
			e, ok, err = v.NextData(d.ID, 0)
		}
		if err == nil && ok {
			err = v.ReadThrough(d.ID, make([]byte, min(e.Len, 4096)), e.Off)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// needsMissingNode runs a failover's check while a node is down, because a sample would overlook
// the data that only that node can supply.
func (o *pointOpener) needsMissingNode(ctx context.Context, g *catalog.Group, v *view.View) error {
	down := func(n catalog.NodeInfo) bool { return n.State.Member() && !(o.node.Alive(n.ID) && o.peers.Up(n.ID)) }
	if !slices.ContainsFunc(o.catalog.Nodes(), down) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, 10*trialLimit) // The check would wait for a quorum.
	defer cancel()
	check := o.readCheck(*g)
	check.Limit = trialLimit
	if err := check.Check(ctx, v); ctx.Err() == nil && !errors.Is(err, ErrCheckUnfinished) {
		return err
	}
	return nil
}

// LostData fails if some of the data of point p is lost.
func (o *pointOpener) LostData(ctx context.Context, id redoubt.GroupID, p redoubt.Position) error {
	g, ok := o.catalog.Group(id)
	if !ok || o.catalog.Redundancy(id).Lost == 0 {
		return nil
	}
	v, err := o.views.Open(ctx, &g, p, func() {}) // without a lease: no data is read
	if err != nil {
		return err
	}
	defer v.Close()
	return o.readCheck(g).findLost(ctx, v)
}

// IncompletePoints reports for each point whether some range of its disks is lost. The points must
// lie on one history, oldest first.
func (o *pointOpener) IncompletePoints(ctx context.Context, id redoubt.GroupID, points []redoubt.Position) ([]bool, error) {
	g, err := o.group(id)
	if err != nil {
		return nil, err
	}
	return o.views.Incomplete(ctx, &g, points)
}
