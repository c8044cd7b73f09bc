package cluster

import (
	"context"
	"fmt"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/netmux"
	"github.com/redoubt-dr/redoubt/internal/site/document"
)

// A node stops at a command that it does not know. So a command of a later command set (see
// catalog.CommandSet) is proposed only when every member has that set. Members state their set in
// their greeting. Once all have stated it, a document records the fact, so that it stays known
// while a member is away.
var commandSetTable = document.Plain[int]("cluster")

const commandSetName = "command-set"

// recordedCommandSet returns the command set that all members are known to have.
func recordedCommandSet(c *catalog.Catalog) int {
	set, _ := commandSetTable.Value(c, commandSetName) // if it is unknown, the members are asked
	return set
}

// AllHave reports whether all members are known to have the command set. No older node can join after that.
func AllHave(c *catalog.Catalog, set int) bool { return recordedCommandSet(c) >= set }

// requireCommandSet fails unless all members have the command set.
func (n *Node) requireCommandSet(ctx context.Context, set int) error {
	if set == 0 || recordedCommandSet(n.catalog) >= set {
		return nil
	}
	addrs, err := n.otherMembers()
	if err != nil {
		return err
	}
	for id, addr := range addrs {
		g, err := n.greet(ctx, netmux.At(id, addr))
		if err != nil {
			return fmt.Errorf("the version of node %s is unknown (%v): %w", id, err, redoubt.ErrUnavailable)
		}
		if g.CommandSet < set {
			return fmt.Errorf("node %s runs an older version: %w", id, redoubt.ErrUnavailable)
		}
	}
	return nil
}

// refuseOlderNewcomer keeps a node out of a cluster whose members have all been upgraded beyond its
// version. It would stop at the first newer command.
func (n *Node) refuseOlderNewcomer(ctx context.Context, node catalog.NodeInfo) error {
	set := recordedCommandSet(n.catalog)
	if m, ok := n.catalog.Node(node.ID); !ok || m.State != catalog.NodeInvited || set == 0 {
		return nil
	}
	if g, err := n.greet(ctx, netmux.At(node.ID, node.Addr)); err == nil && g.CommandSet < set {
		return fail("register node", string(node.ID), fmt.Errorf("it runs an older version than the other nodes: %w", redoubt.ErrState),
			"install the version of Redoubt that the other nodes run, and start the node again")
	}
	return nil
}

// RecordUpgrade records in the catalog that all members have this program's command set, if they
// do. It returns at once if that is recorded already, or if this node is not the leader.
func (n *Node) RecordUpgrade(ctx context.Context) error {
	if !n.IsLeader() || recordedCommandSet(n.catalog) >= catalog.KnownCommandSet() {
		return nil
	}
	if err := n.requireCommandSet(ctx, catalog.KnownCommandSet()); err != nil {
		return err
	}
	return n.Amend(ctx, func(c *catalog.Catalog) ([]catalog.Document, error) {
		return commandSetTable.Put(c, commandSetName, new(max(recordedCommandSet(c), catalog.KnownCommandSet())))
	})
}

// otherMembers returns the addresses of the other nodes that receive the log.
func (n *Node) otherMembers() (map[redoubt.NodeID]string, error) {
	servers, _, err := n.servers()
	if err != nil {
		return nil, err
	}
	addrs := map[redoubt.NodeID]string{}
	for _, s := range servers {
		addrs[redoubt.NodeID(s.ID)] = string(s.Address)
	}
	for _, m := range n.catalog.Nodes() {
		addrs[m.ID] = m.Addr
	}
	delete(addrs, n.o.ID)
	return addrs, nil
}
