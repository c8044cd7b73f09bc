package cluster

import (
	"context"
	"errors"
	"fmt"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/netmux"
)

// The catalog judges a command without knowing who sent it, and cannot see what is on the nodes'
// disks or which nodes run. It therefore has to believe some commands, with which one stolen node
// certificate could destroy locked recovery points. While the site has a retention lock, the leader
// vets the commands that other nodes forward to it:
//
//   - A node may only report about itself.
//   - Only the leader decides which shards move, and which data of a locked group is pruned.
//   - The leader repeats the checks of Remove with its own view of the nodes.
//
// This does not bind a hostile leader. Against that, each node checks for itself before it frees
// data: see target/lockguard.go.

// vet returns an error if the leader must not accept cmd from the node caller.
func (n *Node) vet(ctx context.Context, caller redoubt.NodeID, cmd catalog.Command) error {
	if !n.catalog.HasLocks() {
		return nil
	}
	err := n.vetForLocks(ctx, caller, cmd)
	if errors.Is(err, redoubt.ErrDenied) && n.o.OnRefusal != nil {
		n.o.OnRefusal(caller, catalog.Name(cmd), err)
	}
	return err
}

func (n *Node) vetForLocks(ctx context.Context, caller redoubt.NodeID, cmd catalog.Command) error {
	deny := func(format string, args ...any) error {
		return fail("accept the catalog command "+catalog.Name(cmd)+" from node", string(caller), fmt.Errorf("%s: %w", fmt.Sprintf(format, args...), redoubt.ErrDenied),
			"a single refusal can follow a change of leader; if there are more, check whether the node's certificate was stolen")
	}
	if about := reportsOn(cmd); about != "" && about != caller {
		return deny("the command reports on node %s", about)
	}
	if group := prunes(cmd); group != "" {
		if _, locked := n.catalog.Lock(group); locked {
			return deny("only the leader prunes group %s, because it has a retention lock", group)
		}
	}
	removal := func(err error) error {
		if errors.Is(err, redoubt.ErrState) {
			return deny("%v", err) // ErrDenied keeps the caller from retrying.
		}
		return err
	}
	switch c := cmd.(type) {
	case catalog.PlanMoves, catalog.LevelShards, catalog.ActivateNode, catalog.FinishHandover:
		return deny("only the leader proposes this command")
	case catalog.RemoveNode:
		return removal(n.mayRemove(ctx, c.ID, c.Force, false))
	case catalog.AbandonNode:
		return removal(n.mayRemove(ctx, c.ID, true, true))
	case catalog.AbandonSegments:
		return removal(n.mayAbandonSegments(ctx, c.ID))
	case catalog.AnnounceNode:
		// Any member forwards this for a node that the leader cannot reach.
		if m, ok := n.catalog.Node(c.Node.ID); ok && m.State.Member() && m.ID != caller && m.Addr != c.Node.Addr {
			if _, err := n.greet(ctx, netmux.At(m.ID, m.Addr)); err == nil {
				return deny("node %s is still running at %s", m.ID, m.Addr)
			}
		}
	}
	return nil
}

// reportsOn returns the node that a command reports on, if only that node can know the facts.
func reportsOn(cmd catalog.Command) redoubt.NodeID {
	switch c := cmd.(type) {
	case catalog.PutNode:
		return c.Node.ID
	case catalog.ShardsStored:
		return c.Node
	case catalog.ReportShards:
		return c.Node
	case catalog.FinishMoves:
		return c.Node
	case catalog.HandOverLost:
		return c.Node
	case catalog.AddCopies:
		return c.Node
	case catalog.EraseDone:
		return c.Node
	case catalog.TickLockClock:
		return c.Node
	}
	return ""
}

// prunes returns the group if the command is a step of a pruning pass.
func prunes(cmd catalog.Command) redoubt.GroupID {
	switch c := cmd.(type) {
	case catalog.BeginPlan:
		return c.Group
	case catalog.AdvancePlan:
		return c.Group
	case catalog.ThinSegments:
		return c.Group
	case catalog.Compact:
		return c.Group
	case catalog.CompactLost:
		return c.Group
	}
	return ""
}
