package thin

import (
	"context"
	"fmt"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/ship"
	"github.com/redoubt-dr/redoubt/target/peers"
	"github.com/redoubt-dr/redoubt/target/shards"
)

// The catalog cannot check what a pass leaves of a segment. So the leader accepts the passes of a
// group with a retention lock from no other node (cluster/vet.go), and runs them itself. The owner
// still decides when a pass is due, and reports its failure.

const methodRetain = "target.retain" // a group's name -> retainAnswer, when the leader has pruned it

// retainAnswer carries the error of a pass, which must not make the leader seem unreachable.
type retainAnswer struct{ Error, Hint string }

// pruner returns the node that prunes the group, or "" if that is the leader and there is none.
func (th *Thinner) pruner(g *catalog.Group) redoubt.NodeID {
	if _, locked := th.o.Catalog.Lock(g.ID); locked && th.o.Leader != nil {
		return th.o.Leader()
	}
	return g.Owner
}

// askLeader has the leader run Retain.
func (th *Thinner) askLeader(ctx context.Context, leader redoubt.NodeID, id redoubt.GroupID) error {
	const op = "prune the locked group"
	if leader == "" {
		return &redoubt.Error{Op: op, Object: string(id), Err: fmt.Errorf("the cluster has no leader: %w", redoubt.ErrUnavailable)}
	}
	b, err := th.o.Peers.Call(ctx, leader, methodRetain, []byte(id))
	if err != nil {
		return err
	}
	var a retainAnswer
	if _, err := peers.Decode(b, &a); err != nil {
		return err
	}
	if a.Error != "" {
		return &redoubt.Error{Op: op, Object: string(id), Err: redoubt.NewRemoteError(a.Error, redoubt.ErrState), Hint: a.Hint}
	}
	return th.o.Cluster.Barrier(ctx)
}

func (th *Thinner) serveRetain(ctx context.Context, body []byte) ([]byte, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(th.ctx, cancel)()
	var a retainAnswer
	if err := th.retainHere(ctx, redoubt.GroupID(body)); err != nil && !superseded(err) {
		a = retainAnswer{Error: err.Error(), Hint: redoubt.Hint(err)}
	}
	return peers.Encode(a), nil
}

// Needed returns the entries of head, which is that of the segment sg before or after pruning, that
// a retained recovery point shows. It uses this node's own catalog and index.
func (th *Thinner) Needed(ctx context.Context, g *catalog.Group, sg *catalog.Segment, head *ship.Delta) ([]ship.Entry, error) {
	r := th.o.Catalog.Retention(g.ID)
	k := &worker{th: th, g: g, r: &r, x: th.o.History.Reach(g, &r)}
	live, err := k.live(ctx, shards.SeriesOf(g, sg.Epoch), sg, head)
	if err != nil {
		return nil, err
	}
	var needed []ship.Entry
	for i := range live {
		if live[i] {
			needed = append(needed, head.Entries[i])
		}
	}
	return needed, nil
}
