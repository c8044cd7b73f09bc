package cluster

import (
	"context"
	"fmt"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
)

// Invite lets a node of this name join; it does so by itself as soon as it
// runs with the address of a member in its configuration.
func (n *Node) Invite(ctx context.Context, id redoubt.NodeID) error {
	_, err := n.Propose(ctx, catalog.InviteNode{ID: id})
	return err
}

// Drain has the node's shards and groups move to the others; cancel lets it
// stay. It returns when that is agreed, not when it is done: Members tells.
func (n *Node) Drain(ctx context.Context, id redoubt.NodeID, cancel bool) error {
	_, err := n.Propose(ctx, catalog.DrainNode{ID: id, Cancel: cancel})
	return err
}

// Replace has every shard of the node old, live or dead, move to the node with,
// and removes old at the end. It returns when that is agreed, not when it is done.
func (n *Node) Replace(ctx context.Context, old, with redoubt.NodeID) error {
	if err := n.keepsMajority(ctx, "replace node", old); err != nil {
		return err
	}
	_, err := n.Propose(ctx, n.catalog.Replacement(old, with))
	return err
}

// Remove takes the node out of the cluster for good: with force also a dead one
// that still has shards, if the live ones can rebuild them. ErrState if it
// must stay.
func (n *Node) Remove(ctx context.Context, id redoubt.NodeID, force bool) error {
	if err := n.mayRemove(ctx, id, force, false); err != nil {
		return err
	}
	_, err := n.Propose(ctx, catalog.RemoveNode{ID: id, Force: force})
	return err
}

// Abandon is a forced Remove that also gives up the recovery points on branches that need the node.
func (n *Node) Abandon(ctx context.Context, id redoubt.NodeID) error {
	if n.catalog.LostWithout(id, n.Alive) == 0 {
		return n.Remove(ctx, id, true)
	}
	if err := n.mayRemove(ctx, id, true, true); err != nil {
		return err
	}
	_, err := n.Propose(ctx, catalog.AbandonNode{ID: id})
	return err
}

// AbandonSegments is a forced Remove that gives up the node's shards of up to limit segments that the
// other nodes cannot rebuild. The parts of those segments that the others have stay readable.
func (n *Node) AbandonSegments(ctx context.Context, id redoubt.NodeID, limit uint64) error {
	if n.catalog.LostWithout(id, n.Alive) == 0 {
		return n.Remove(ctx, id, true)
	}
	if err := n.mayAbandonSegments(ctx, id); err != nil {
		return err
	}
	_, err := n.Propose(ctx, catalog.AbandonSegments{ID: id, Max: limit})
	return err
}

const opRemoveNode = "remove node"

// mayRemove makes the checks of a removal that depend on which nodes are running.
func (n *Node) mayRemove(ctx context.Context, id redoubt.NodeID, force, loseBranches bool) error {
	if !force {
		return n.keepsMajority(ctx, opRemoveNode, id)
	}
	if err := n.mayAbandonSegments(ctx, id); err != nil {
		return err
	}
	lost := n.catalog.LostWithout(id, n.Alive)
	if lost == 0 {
		return nil
	}
	hint := fmt.Sprintf("start this node again; if it is lost for good, give up its parts of them with: redoubt node remove %s --force --lose-segments %d", id, lost)
	if n.catalog.OnlyBranchesNeed(id, n.Alive) {
		if loseBranches {
			return nil
		}
		hint = "only recovery points on branches need these segments; if the node is lost for good, give them up with: redoubt node remove " + string(id) + " --force --accept-loss"
	}
	return tooFewShards(id, lost, hint)
}

// mayAbandonSegments refuses a forced removal of a running node, or a removal that loses more segments
// because other nodes are down.
func (n *Node) mayAbandonSegments(ctx context.Context, id redoubt.NodeID) error {
	if err := n.keepsMajority(ctx, opRemoveNode, id); err != nil {
		return err
	}
	m, ok := n.catalog.Node(id)
	if ok && m.State != catalog.NodeInvited && m.State != catalog.NodeRemoved && n.Alive(id) {
		return fail(opRemoveNode, string(id), fmt.Errorf("the node is still running: %w", redoubt.ErrState), "run `redoubt node drain "+string(id)+"` first; --force is only for nodes that have failed")
	}
	if lost := n.catalog.LostWithout(id, n.Alive); lost > n.catalog.LostWithout(id, func(redoubt.NodeID) bool { return true }) {
		return tooFewShards(id, lost, "start this node or the other failed nodes again, or wait until the running nodes have rebuilt their missing shards")
	}
	return nil
}

func tooFewShards(id redoubt.NodeID, segments uint64, hint string) error {
	return fail(opRemoveNode, string(id), fmt.Errorf("removing this node would leave %d segments with too few shards to be rebuilt: %w", segments, redoubt.ErrState), hint)
}

// keepsMajority refuses to remove a voter if most of the others are not there:
// nothing could be agreed on any more.
func (n *Node) keepsMajority(ctx context.Context, op string, id redoubt.NodeID) error {
	if err := n.Barrier(ctx); err != nil {
		return err
	}
	servers, _, err := n.servers()
	if err != nil {
		return err
	}
	for _, s := range servers {
		if redoubt.NodeID(s.ID) == id && !majority(servers, id, n.Alive) {
			return fail(op, string(id), fmt.Errorf("too few of the other nodes are running to keep a quorum: %w", redoubt.ErrState), "start the stopped nodes first; `redoubt node list` shows them")
		}
	}
	return nil
}
