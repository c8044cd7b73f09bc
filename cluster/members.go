package cluster

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/netmux"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
)

// catchUp is how many commands a node may be behind the leader to become a voter.
const catchUp = 64

// handoverLinger is how long the old node of a one-node site keeps running after its removal, so
// that a "node replace" that was run on it sees the result.
const handoverLinger = 5 * time.Second

// change is one step that brings Raft's membership nearer to the catalog's.
type change struct {
	what stepKind
	id   redoubt.NodeID
	addr string
}

type stepKind uint8

const (
	stepNone     stepKind = iota
	stepNonvoter          // add it, or its new address, without a vote
	stepVoter             // give it a vote, or a voter its new address
	stepRemove
	stepHandOver // the leader is to be removed: somebody else leads first
	stepActivate // it is a voter: the catalog may use it
	stepDemote   // take its vote away before it is removed
)

// view is what the leader sees of the nodes.
type view struct {
	self     redoubt.NodeID
	live     func(redoubt.NodeID) bool // not given up
	there    func(redoubt.NodeID) bool // answered a moment ago: what must be sure goes by it
	caughtUp func(redoubt.NodeID) bool
	knows    func(id redoubt.NodeID, index uint64) bool // its catalog has this entry
}

// nextChange compares the catalog with Raft's configuration and returns the one
// step to take now: a pure function, so that a new leader goes on where the
// old one stopped.
func nextChange(nodes []catalog.Member, servers []raft.Server, v view) change {
	in := map[redoubt.NodeID]raft.Server{}
	for _, s := range servers {
		in[redoubt.NodeID(s.ID)] = s
	}
	for _, n := range nodes {
		s, member := in[n.ID]
		voter := member && s.Suffrage == raft.Voter
		addr := raftAddr(n.NodeInfo, servers)
		switch {
		case n.State == catalog.NodeInvited:
		case n.State == catalog.NodeRemoved:
			if c := leave(n, member, servers, v); c.what != stepNone {
				return c
			}
		case member && string(s.Address) != addr && voter:
			return change{stepVoter, n.ID, addr}
		case !member, string(s.Address) != addr:
			return change{stepNonvoter, n.ID, addr}
		case drained(n) && len(servers) == 2:
			if voter && majority(servers, n.ID, v.there) {
				return resign(n.ID, v)
			}
		case !voter && v.live(n.ID) && v.caughtUp(n.ID):
			return change{stepVoter, n.ID, addr}
		case voter && n.State == catalog.NodeJoining:
			return change{stepActivate, n.ID, ""}
		}
	}
	return change{}
}

// drained reports whether a node is to be removed and has nothing left.
func drained(n catalog.Member) bool {
	return n.State == catalog.NodeDraining && n.Leave && len(n.Holds) == 0
}

// resign returns the next step in taking a node's vote away. A removed node shuts down, which on a
// site of two voters would leave the other without the quorum to remove it from Raft.
func resign(id redoubt.NodeID, v view) change {
	if id == v.self {
		return change{stepHandOver, id, ""}
	}
	return change{stepDemote, id, ""}
}

// raftAddr is the node's address for Raft's configuration, in which no two may be the same:
// one that came in the place of a lost node has its name before the address until that
// one is removed.
func raftAddr(n catalog.NodeInfo, servers []raft.Server) string {
	for _, s := range servers {
		if redoubt.NodeID(s.ID) != n.ID && string(s.Address) == n.Addr {
			return netmux.At(n.ID, n.Addr)
		}
	}
	return n.Addr
}

// leave takes a removed node out of Raft, once it knows or is dead, and as long
// as most of the voters that stay are there.
func leave(n catalog.Member, member bool, servers []raft.Server, v view) change {
	switch {
	case !member, v.live(n.ID) && !v.knows(n.ID, n.Changed), !majority(servers, n.ID, v.there):
		return change{}
	case n.ID == v.self:
		return change{stepHandOver, n.ID, ""}
	}
	return change{stepRemove, n.ID, ""}
}

// majority reports whether most of the voters without one node are there.
func majority(servers []raft.Server, without redoubt.NodeID, there func(redoubt.NodeID) bool) bool {
	voters, up := 0, 0
	for _, s := range servers {
		if id := redoubt.NodeID(s.ID); s.Suffrage == raft.Voter && id != without {
			voters++
			if there(id) {
				up++
			}
		}
	}
	return up > voters/2
}

// memberDuty keeps Raft's membership as the catalog says, while this node leads.
func (n *Node) memberDuty() {
	for range uptime.Aligned(n.ctx, n.o.Timeouts.Ping) {
		if me, ok := n.catalog.Node(n.o.ID); ok && me.State == catalog.NodeRemoved && me.Instance == n.self.Instance && !n.IsLeader() {
			if n.catalog.SingleNode() && uptime.Sleep(n.ctx, handoverLinger) != nil {
				return
			}
			n.fatal(fail("run cluster node", string(n.o.ID), fmt.Errorf("this node was removed from the cluster: %w", redoubt.ErrState),
				rejoinHint))
		}
		if !n.IsLeader() {
			continue
		}
		servers, index, err := n.servers()
		if err != nil {
			continue
		}
		if c := nextChange(n.catalog.Members(), servers, n.view()); c.what != stepNone {
			if err := n.take(c, index); err != nil && n.ctx.Err() == nil {
				n.o.Logger.Warn("cannot change the cluster membership; will retry", "node", c.id, "error", err)
			}
		}
		n.leaveWhenDrained(servers)
	}
}

func (n *Node) view() view {
	mine := n.catalog.Index()
	knows := func(id redoubt.NodeID, index uint64) bool { return id == n.o.ID || n.health.applied(id) >= index }
	return view{self: n.o.ID, live: n.steady, there: n.Alive, knows: knows,
		caughtUp: func(id redoubt.NodeID) bool { return knows(id, max(mine, catchUp)-catchUp+1) }}
}

// servers returns Raft's latest configuration and its index.
func (n *Node) servers() ([]raft.Server, uint64, error) {
	r := n.started.Load()
	if r == nil {
		return nil, 0, fail("read the cluster membership on node", string(n.o.ID), fmt.Errorf("the node is still starting: %w", redoubt.ErrUnavailable), "")
	}
	f := r.GetConfiguration()
	if err := f.Error(); err != nil {
		return nil, 0, fail("read the cluster membership on node", string(n.o.ID), err, "")
	}
	return f.Configuration().Servers, f.Index(), nil
}

// take carries out one step. prev is the configuration that it was planned
// for: Raft refuses it if another change came in between.
func (n *Node) take(c change, prev uint64) error {
	id, addr, limit := raft.ServerID(c.id), raft.ServerAddress(c.addr), n.o.Timeouts.Attempt
	ctx, cancel := context.WithTimeout(n.ctx, limit)
	defer cancel()
	var err error
	switch c.what {
	case stepNonvoter:
		n.beginSettling()
		err = await(ctx, n.raft.AddNonvoter(id, addr, prev, limit))
	case stepVoter:
		err = await(ctx, n.raft.AddVoter(id, addr, prev, limit))
	case stepRemove:
		err = await(ctx, n.raft.RemoveServer(id, prev, limit))
	case stepDemote:
		err = await(ctx, n.raft.DemoteVoter(id, prev, limit))
	case stepHandOver:
		err = await(ctx, n.raft.LeadershipTransfer())
	case stepActivate:
		_, err = n.Propose(ctx, catalog.ActivateNode{ID: c.id})
	}
	if err == nil {
		n.o.Logger.Info("cluster membership changed", "node", c.id, "step", c.what.String(), "address", c.addr)
	}
	return err
}

func (k stepKind) String() string {
	return [...]string{"none", "non-voter", "voter", "removed", "handed over", "active", "demoted"}[k]
}

// leaveWhenDrained removes the nodes that were to go when nothing is left on them.
func (n *Node) leaveWhenDrained(servers []raft.Server) {
	for _, m := range n.catalog.Members() {
		votes := slices.ContainsFunc(servers, func(s raft.Server) bool { return redoubt.NodeID(s.ID) == m.ID && s.Suffrage == raft.Voter })
		if !drained(m) || len(servers) == 2 && votes {
			continue
		}
		ctx, cancel := context.WithTimeout(n.ctx, n.o.Timeouts.Attempt)
		err := n.removeDrained(ctx, m)
		cancel()
		if err != nil && n.ctx.Err() == nil {
			n.o.Logger.Warn("cannot remove the drained node; will retry", "node", m.ID, "error", err)
		}
	}
}

func (n *Node) removeDrained(ctx context.Context, m catalog.Member) error {
	if !m.Handover {
		return n.Remove(ctx, m.ID, false)
	}
	if !n.storing(m.Successor) {
		return fmt.Errorf("its successor %s is down or cannot store shards: %w", m.Successor, redoubt.ErrUnavailable)
	}
	if err := n.mayRemove(ctx, m.ID, false, false); err != nil {
		return err
	}
	_, err := n.Propose(ctx, catalog.FinishHandover{ID: m.ID})
	return err
}
