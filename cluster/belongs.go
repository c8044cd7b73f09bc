package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/netmux"
)

// A certificate of the role target says who somebody is, not that the cluster has let it in: there are
// spare ones, and those of nodes that were removed and sold.

// Belongs returns nil if the node of this name is a member of the cluster, and may
// command it. ErrDenied if it was never let in, has not come yet, or was removed;
// ErrUnavailable if that cannot be known now.
func (n *Node) Belongs(ctx context.Context, name string) error {
	const op = "authorise node"
	id := redoubt.NodeID(name)
	if known, err := n.belongs(id); known {
		return err
	}
	// This copy of the catalog may be behind: a newcomer is as quick as what is said of it.
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	if err := n.Barrier(ctx); err != nil {
		return fail(op, name, fmt.Errorf("the calling node is not yet in this node's catalog: %w", errors.Join(redoubt.ErrUnavailable, err)), quorumHint)
	}
	if known, err := n.belongs(id); known {
		return err
	}
	return fail(op, name, fmt.Errorf("the node is not a member of this cluster: %w", redoubt.ErrDenied), "to add the node, run: redoubt node add "+name)
}

func (n *Node) belongs(id redoubt.NodeID) (known bool, err error) {
	switch m, ok := n.catalog.Node(id); {
	case ok && m.State.Member():
		return true, nil
	case ok && m.State == catalog.NodeRemoved:
		return true, fail("authorise node", string(id), fmt.Errorf("the node was removed from this cluster: %w", redoubt.ErrDenied), rejoinHint)
	case ok:
		return true, fail("authorise node", string(id), fmt.Errorf("the node was added, but has not joined yet: %w", redoubt.ErrDenied), "set target.join on that node and start redoubtd")
	}
	servers, _, _ := n.servers() // none while the node starts or closes
	return inRaft(servers, id), nil
}

func inRaft(servers []raft.Server, id redoubt.NodeID) bool {
	return slices.ContainsFunc(servers, func(s raft.Server) bool { return redoubt.NodeID(s.ID) == id })
}

// vouched are nodes that this one does not know, and of which another member says that they
// are in the cluster: one that was away must hear a leader that came meanwhile.
type vouched struct {
	mu    sync.Mutex
	names map[redoubt.NodeID]bool // false: somebody is being asked
}

// mayTalk reports whether Raft takes a connection of this node. A newcomer listens to
// whoever let it in.
func (n *Node) mayTalk(id redoubt.NodeID) bool {
	servers, _, err := n.servers()
	if err != nil || len(servers) == 0 || inRaft(servers, id) {
		return true
	}
	if m, ok := n.catalog.Node(id); ok {
		return m.State.Member()
	}
	n.vouched.mu.Lock()
	defer n.vouched.mu.Unlock()
	yes, asked := n.vouched.names[id]
	if !asked && len(n.vouched.names) < 64 {
		if n.vouched.names == nil {
			n.vouched.names = map[redoubt.NodeID]bool{}
		}
		n.vouched.names[id] = false
		go n.vouch(id, servers)
	}
	return yes
}

// hasLeft reports whether the node was removed, and Raft has let it go.
func (n *Node) hasLeft(id redoubt.NodeID) bool {
	if servers, _, err := n.servers(); err != nil || inRaft(servers, id) {
		return false
	}
	m, ok := n.catalog.Node(id)
	return ok && m.State == catalog.NodeRemoved
}

// vouch asks the members that this node knows about another one, which tries again meanwhile.
func (n *Node) vouch(id redoubt.NodeID, servers []raft.Server) {
	yes := false
	for _, s := range servers {
		if redoubt.NodeID(s.ID) != n.o.ID && !yes {
			ctx, cancel := context.WithTimeout(n.ctx, time.Second)
			b, err := n.o.Pool.Call(ctx, netmux.At(s.ID, string(s.Address)), methodKnown, []byte(id))
			cancel()
			yes = err == nil && len(b) == 1 && b[0] == member
		}
	}
	n.vouched.mu.Lock()
	defer n.vouched.mu.Unlock()
	if n.vouched.names[id] = yes; !yes {
		delete(n.vouched.names, id)
	}
}
