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

const (
	methodRetain  = "target.retain"  // a group's name -> retainAnswer, when the leader has pruned it
	methodCompact = "target.compact" // compactRequest -> retainAnswer, after one turn of compaction
)

type compactRequest struct {
	Group redoubt.GroupID
	Eager bool
}

// retainAnswer carries the error of a pass, which must not make the leader seem unreachable.
type retainAnswer struct {
	Error, Hint string
	More        bool `json:",omitempty"` // see compactHere
}

// pruner returns the node that prunes the group, or "" if that is the leader and there is none.
func (th *Thinner) pruner(g *catalog.Group) redoubt.NodeID {
	if _, locked := th.o.Catalog.Lock(g.ID); locked && th.o.Leader != nil {
		return th.o.Leader()
	}
	return g.Owner
}

// prunedElsewhere reports whether this node owns the group but the leader prunes it.
func (th *Thinner) prunedElsewhere(id redoubt.GroupID) (leader redoubt.NodeID, remote bool) {
	g, ok := th.o.Catalog.Group(id)
	if !ok || g.Owner != th.o.Self {
		return "", false
	}
	leader = th.pruner(&g)
	return leader, leader != th.o.Self
}

// askLeader calls one of the two methods.
func (th *Thinner) askLeader(ctx context.Context, leader redoubt.NodeID, id redoubt.GroupID, method string, request []byte) (more bool, _ error) {
	const op = "prune the locked group"
	if leader == "" {
		return false, &redoubt.Error{Op: op, Object: string(id), Err: fmt.Errorf("the cluster has no leader: %w", redoubt.ErrUnavailable)}
	}
	b, err := th.o.Peers.Call(ctx, leader, method, request)
	if err != nil {
		return false, err
	}
	var a retainAnswer
	if _, err := peers.Decode(b, &a); err != nil {
		return false, err
	}
	if a.Error != "" {
		return a.More, &redoubt.Error{Op: op, Object: string(id), Err: redoubt.NewRemoteError(a.Error, redoubt.ErrState), Hint: a.Hint}
	}
	return a.More, th.o.Cluster.Barrier(ctx)
}

func (th *Thinner) serveRetain(ctx context.Context, body []byte) ([]byte, error) {
	return th.answer(ctx, func(ctx context.Context) (bool, error) { return false, th.retainHere(ctx, redoubt.GroupID(body)) })
}

func (th *Thinner) serveCompact(ctx context.Context, body []byte) ([]byte, error) {
	var r compactRequest
	if _, err := peers.Decode(body, &r); err != nil {
		return nil, err
	}
	return th.answer(ctx, func(ctx context.Context) (bool, error) { return th.compactHere(ctx, r.Group, r.Eager) })
}

func (th *Thinner) answer(ctx context.Context, work func(context.Context) (more bool, _ error)) ([]byte, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(th.ctx, cancel)()
	more, err := work(ctx)
	a := retainAnswer{More: more}
	if err != nil && !superseded(err) {
		a.Error, a.Hint = err.Error(), redoubt.Hint(err)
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
