package thin

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/target/peers"
)

// giveUpAfter is how long pruning waits for a node that is down.
const giveUpAfter = 24 * time.Hour

// Leases counts the Views that are open on this node. Before a pass takes bytes
// away the owner asks every node for them. A View takes its lease before it
// looks whether its point is there: so either the pass's owner hears of it, or
// the View hears of the pass. Methods may be called concurrently.
type Leases struct {
	mu   sync.Mutex
	open map[redoubt.GroupID]map[redoubt.Position]int
}

// NewLeases returns Leases of a node on which nothing is open.
func NewLeases() *Leases {
	return &Leases{open: map[redoubt.GroupID]map[redoubt.Position]int{}}
}

// Take counts one more reader of the point; the function that it returns, which
// may be called more than once, ends that.
func (l *Leases) Take(id redoubt.GroupID, p redoubt.Position) (release func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.open[id] == nil {
		l.open[id] = map[redoubt.Position]int{}
	}
	l.open[id][p]++
	return sync.OnceFunc(func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		if l.open[id][p]--; l.open[id][p] == 0 {
			delete(l.open[id], p)
		}
	})
}

// Of lists the points of the group that are open, in no order.
func (l *Leases) Of(id redoubt.GroupID) []redoubt.Position {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Collect(maps.Keys(l.open[id]))
}

// leaseRequest asks which points of the group are open, once the node's
// catalog has the pass.
type leaseRequest struct {
	Group redoubt.GroupID
	Plan  uint64
}

func (th *Thinner) serveLeases(ctx context.Context, body []byte) ([]byte, error) {
	var r leaseRequest
	if _, err := peers.Decode(body, &r); err != nil {
		return nil, err
	}
	ps, err := th.openPoints(ctx, r)
	if err != nil {
		return nil, err
	}
	return peers.Encode(ps), nil
}

// openPoints lists what is open on this node after the pass became known here.
func (th *Thinner) openPoints(ctx context.Context, r leaseRequest) ([]redoubt.Position, error) {
	for {
		changed := th.o.Catalog.Changed()
		if th.o.Catalog.Retention(r.Group).Plans >= r.Plan {
			return th.o.Leases.Of(r.Group), nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-th.ctx.Done():
			return nil, redoubt.ErrClosed
		}
	}
}

// askLeases returns the points that any node has open. Every node must answer, unless it has long been
// silent. If such a node still has a view, its reads fail once the point's data is gone.
func (th *Thinner) askLeases(ctx context.Context, id redoubt.GroupID, pass uint64) (map[redoubt.Position]bool, error) {
	ctx, cancel := context.WithTimeout(ctx, th.o.Answer)
	defer cancel()
	req := leaseRequest{Group: id, Plan: pass}
	out := map[redoubt.Position]bool{}
	for _, n := range th.o.Catalog.Nodes() {
		if th.givenUp(n.ID) {
			continue
		}
		var ps []redoubt.Position
		var err error
		if n.ID == th.o.Self {
			ps, err = th.openPoints(ctx, req)
		} else {
			ps, err = th.askNode(ctx, n, req)
		}
		if err != nil {
			return nil, &redoubt.Error{Op: "list the open recovery points on node", Object: string(n.ID), Err: err,
				Hint: "no recovery points are pruned until this node responds or has been down for a day; start it again or remove it"}
		}
		for _, p := range ps {
			out[p] = true
		}
	}
	return out, nil
}

// givenUp reports whether a node has been down at every call for so long that pruning continues without it.
func (th *Thinner) givenUp(id redoubt.NodeID) bool {
	if th.o.Peers.Answers(id) {
		th.downSince.Delete(id)
		return false
	}
	since, _ := th.downSince.LoadOrStore(id, th.o.Uptime())
	return th.o.Uptime()-since.(time.Duration) >= giveUpAfter
}

func (th *Thinner) askNode(ctx context.Context, n catalog.NodeInfo, r leaseRequest) (ps []redoubt.Position, err error) {
	b, err := th.o.Peers.Call(ctx, n.ID, methodLeases, peers.Encode(r))
	if err == nil {
		_, err = peers.Decode(b, &ps)
	}
	return ps, err
}
