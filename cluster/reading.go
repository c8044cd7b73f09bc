package cluster

import (
	"context"
	"fmt"
	"sync/atomic"

	"github.com/redoubt-dr/redoubt"
)

// Read is one reading of what was committed. It may be done while there is no
// leader: what a point holds never changes, and a survivor must give its data back.
type Read struct{ noLeader atomic.Bool }

type readKey struct{}

// ReadOnly returns a context with which Barrier does not insist on a leader. It is
// for what is shown or copied: who decides by what he has read, such as which point
// to promote, must know the newest.
func ReadOnly(ctx context.Context) (context.Context, *Read) {
	r := &Read{}
	return context.WithValue(ctx, readKey{}, r), r
}

// NoLeader reports whether there was no leader to ask: what was committed last may be
// missing.
func (r *Read) NoLeader() bool { return r.noLeader.Load() }

// patience is how many heartbeats a read waits for a leader: an election takes some.
const patience = 4

func (n *Node) readBarrier(ctx context.Context, r *Read) error {
	if _, ok := n.Leader(); !ok && n.leaderless.Load() {
		return n.readAlone(r)
	}
	// A slow leader is worth waiting for, but one that has died can still be named for a while.
	for limit := patience * n.o.Timeouts.Heartbeat; ; limit *= 2 {
		wait, cancel := context.WithTimeout(ctx, limit)
		err := n.barrier(wait)
		timedOut := err != nil && wait.Err() != nil && ctx.Err() == nil
		cancel()
		_, ok := n.Leader()
		n.leaderless.Store(err != nil && !ok)
		if !timedOut {
			return err
		}
		if !ok {
			return n.readAlone(r)
		}
	}
}

// readAlone lets a read go on with this node's own copy of the catalog, unless the
// node has not read its log since its start: Raft does so when a leader says how far
// it is committed.
func (n *Node) readAlone(r *Read) error {
	if n.raft.CommitIndex() == 0 && n.catalog.Index() < n.raft.LastIndex() {
		return fail("read the catalog on node", string(n.o.ID), fmt.Errorf("the cluster has had no leader since this node started: %w", redoubt.ErrUnavailable),
			"start more than half of the nodes. If they cannot be recovered, `redoubt rescue` extracts disks from this node's data_dir, and `redoubt node alone` makes this node a cluster by itself")
	}
	r.noLeader.Store(true)
	return nil
}
