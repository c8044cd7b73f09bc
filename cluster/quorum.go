package cluster

import (
	"time"

	"github.com/hashicorp/raft"

	"github.com/redoubt-dr/redoubt"
)

// leaderPatience is how many heartbeats may pass without a leader before that is
// more than an election.
const leaderPatience = 5

// Quorum says whether the nodes can agree on anything, as one of them sees it.
type Quorum struct {
	Voters int // nodes with a vote; 0: this node is in no cluster
	// Silent are the voters that do not answer this node.
	Silent []redoubt.NodeID
	// Leaderless is for how long this node has known no leader; 0: it knows one.
	Leaderless time.Duration
	// Lost says that it lasts longer than an election: nothing is committed.
	Lost bool
}

// Quorum returns what this node knows of the majority. A leader without one steps
// down within a heartbeat, so a leader is proof of it.
func (n *Node) Quorum() Quorum {
	q := Quorum{}
	servers, _, _ := n.servers() // none while the node closes
	for _, s := range servers {
		if s.Suffrage != raft.Voter {
			continue
		}
		q.Voters++
		if id := redoubt.NodeID(s.ID); !n.Alive(id) {
			q.Silent = append(q.Silent, id)
		}
	}
	if _, ok := n.Leader(); !ok {
		q.Leaderless = n.health.leaderless()
		q.Lost = q.Voters > 0 && q.Leaderless >= leaderPatience*n.o.Timeouts.Heartbeat
	}
	return q
}

// led notes that there is a leader now.
func (h *health) led() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.leader = h.now()
}

// leaderless is the time since there was a leader last, or since the start.
func (h *health) leaderless() time.Duration {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.now().Sub(h.leader)
}

// CatchingUp reports whether the catalog may still lack what was committed before this node started,
// or while it was cut off. Raft can take ten seconds to send that to a node that has been away.
func (n *Node) CatchingUp() bool {
	for _, m := range n.roster() {
		if m.ID != n.o.ID && m.State.Member() && n.Alive(m.ID) && !n.health.everHeard(m.ID) {
			return true
		}
	}
	return n.catalog.Index() < max(n.appliedBefore, n.health.reachedByOthers())
}

func (h *health) everHeard(id redoubt.NodeID) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return !h.peer(id).last.IsZero()
}

// peerIndexExpiry is how long a node may be silent before its catalog index is ignored. Otherwise,
// nodes that were restored from a backup could wait for days to reach the index of one that is gone.
const peerIndexExpiry = 30 * time.Second

// reachedByOthers returns the highest catalog index that a node had when contact with it began.
// Its latest index would not do, because a follower is always a little behind under load.
func (h *health) reachedByOthers() (index uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, c := range h.peers {
		if h.now().Sub(c.last) < peerIndexExpiry {
			index = max(index, c.first)
		}
	}
	return index
}
