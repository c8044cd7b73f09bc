package cluster

// Raft applies nothing after a restart until a leader says how far the log is committed. A node that
// starts without a quorum would therefore know only its last snapshot, which may lack whole groups.
// So once the quorum counts as lost, the node applies the entries that no leader can replace:
//
//   - Those that it had applied before the restart (applied.go).
//   - All of them, if the cluster has exactly two members. Every election then needs both votes, so
//     every future leader has this node's whole log. A third node gets a vote, and this one loses its
//     own, only after an entry that announces the change has reached this log.
//
// When Raft delivers these entries later, fsm skips them.

import (
	"slices"

	"github.com/hashicorp/raft"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
)

// replayWithoutQuorum runs after a start, until a leader has reported a commit or the log has been replayed.
func (n *Node) replayWithoutQuorum() {
	for range uptime.Aligned(n.ctx, n.o.Timeouts.Ping) {
		if n.raft.CommitIndex() > 0 {
			return
		}
		if n.Quorum().Lost {
			n.replay()
			return
		}
	}
}

// Indispensable reports whether the quorum is lost, and yet the catalog has everything that the site
// can have decided: the only other node is silent, and can commit nothing by itself.
func (n *Node) Indispensable() bool {
	if !n.replay() {
		return false
	}
	// A node that refuses this one has probably been made a cluster of its own.
	silent := n.Quorum().Silent
	return len(silent) == 1 && !n.health.refuses(silent[0])
}

// replay applies the entries that no leader can replace, if the quorum is lost. It reports whether the
// cluster has two members and the catalog has the whole log.
func (n *Node) replay() (whole bool) {
	last := n.raft.LastIndex() // First, so that it excludes the proposals of a new leader.
	if !n.Quorum().Lost {
		return false
	}
	n.fsm.mu.Lock()
	defer n.fsm.mu.Unlock()
	first, err := n.store.log.FirstIndex()
	committed := max(n.appliedBefore, n.raft.CommitIndex())
	var tail []*raft.Log
	for index := max(first, n.catalog.Index()+1); index <= last && err == nil; index++ {
		e := new(raft.Log)
		switch err = n.store.log.GetLog(index, e); {
		case err != nil:
		case index <= committed:
			err = n.fsm.applyEarly(e)
		default:
			tail = append(tail, e)
		}
	}
	if slices.ContainsFunc(tail, func(e *raft.Log) bool { return e.Type == raft.LogConfiguration }) {
		return false
	}
	for ; err == nil && len(tail) > 0 && n.hasTwoMembers(); tail = tail[1:] {
		err = n.fsm.applyEarly(tail[0])
	}
	if err != nil {
		n.o.Logger.Warn("cannot read the catalog from the Raft log while there is no quorum", "err", err)
	}
	return err == nil && len(tail) == 0 && n.hasTwoMembers()
}

// hasTwoMembers reports whether Raft has just two nodes, which both vote and are both active.
func (n *Node) hasTwoMembers() bool {
	servers, _, _ := n.servers() // none while the node closes
	return len(servers) == 2 && !slices.ContainsFunc(servers, func(s raft.Server) bool {
		m, ok := n.catalog.Node(redoubt.NodeID(s.ID))
		return !ok || m.State != catalog.NodeActive || s.Suffrage != raft.Voter
	})
}
