package cluster

// A node that answers pings can still be of no use, because its disk hangs or it has lost the link to
// another node. So each node measures its own condition, and sends it with every answer to a ping.
// Answering needs only memory.
//
// Every judgement compares nodes with each other. When all of them are busy or slow, none is better
// than another, and nothing moves. A node without a recent report is
// neither better nor worse than any other.

import (
	"cmp"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

const (
	probeFile = "probe"

	// A node stops leading after a disk operation has taken leaderStall, and counts as hung after
	// hungStall. The second is longer because a takeover interrupts clients, and an election does not.
	leaderStall = 3 * time.Second
	hungStall   = 10 * time.Second
	// stallFactor is how many times faster a majority must be for a stall to count.
	stallFactor = 3

	// A disk is slower than another if it usually takes slowDelay, and slowFactor times as long.
	slowDelay  = 100 * time.Millisecond
	slowFactor = 8

	// steadyLink is how long a link must have worked to count as good. It exceeds the time that
	// the other nodes need to reconnect to a node that has returned.
	steadyLink = 8 * time.Second
	// linkGap is the longest silence of a link that works. A busy node may miss one ping.
	linkGap = 2 * time.Second
)

// condition is what a node reports of itself.
type condition struct {
	diskTimes
	Unfit     bool             `json:"unfit,omitempty"`     // its storage has failed or is full
	Exhausted bool             `json:"exhausted,omitempty"` // it lacks descriptors or memory
	Hears     []redoubt.NodeID `json:"hears,omitempty"`     // have answered it for steadyLink
	Misses    []redoubt.NodeID `json:"misses,omitempty"`    // have not answered it for Timeouts.Owner
}

func (n *Node) measureCondition() *condition {
	c := &condition{diskTimes: n.dog.times(), Unfit: n.unfit.Load(), Exhausted: n.exhausted.Load()}
	for _, p := range n.catalog.Nodes() {
		switch {
		case p.ID == n.o.ID:
		case !n.steady(p.ID):
			c.Misses = append(c.Misses, p.ID)
		case n.Alive(p.ID) && n.health.answering(p.ID) >= steadyLink:
			c.Hears = append(c.Hears, p.ID)
		}
	}
	return c
}

// conditions has an entry for each member, which is nil if there is no recent report.
type conditions map[redoubt.NodeID]*condition

// updateConditions is called before each round of pings.
func (n *Node) updateConditions() {
	all := conditions{}
	for _, p := range n.catalog.Nodes() {
		if all[p.ID] = nil; n.Alive(p.ID) {
			all[p.ID] = n.health.condition(p.ID)
		}
	}
	all[n.o.ID] = n.measureCondition()
	n.reports.Store(&all)
}

func (n *Node) conditions() conditions {
	if all := n.reports.Load(); all != nil {
		return *all
	}
	return nil
}

// stalled reports whether a disk operation of the node has taken limit, while a majority works.
func (all conditions) stalled(id redoubt.NodeID, limit time.Duration) bool {
	if all[id] == nil || all[id].Stall < limit {
		return false
	}
	working := 0
	for _, c := range all {
		if c != nil && max(c.Stall, c.Worst)*stallFactor <= all[id].Stall {
			working++
		}
	}
	return working > len(all)/2
}

func (all conditions) sound(id redoubt.NodeID) bool {
	return all[id] != nil && !all[id].Unfit && !all[id].Exhausted && all[id].Stall < leaderStall
}

func (all conditions) slower(a, b redoubt.NodeID) bool {
	return all[a] != nil && all.sound(b) && all[a].Usual >= max(slowDelay, slowFactor*all[b].Usual)
}

func (all conditions) misses(a, b redoubt.NodeID) bool {
	return all[a] != nil && slices.Contains(all[a].Misses, b)
}

func (all conditions) hears(a, b redoubt.NodeID) bool {
	return all[a] != nil && slices.Contains(all[a].Hears, b)
}

// worseConnected reports whether more links of a are certainly broken than those of b may be.
func (all conditions) worseConnected(a, b redoubt.NodeID) bool {
	broken, doubtful := 0, 0
	for id := range all {
		if all.misses(a, id) || all.misses(id, a) {
			broken++
		}
		if id != b && (!all.hears(b, id) || all.misses(id, b)) {
			doubtful++
		}
	}
	return broken > doubtful && all.sound(b)
}

// betterLeader reports whether next is better than the leader in one respect, and worse in none.
func (all conditions) betterLeader(next, leader redoubt.NodeID) bool {
	if all[leader] == nil || !all.sound(next) {
		return false
	}
	worse := func(a, b redoubt.NodeID) bool { return all.slower(a, b) || all.worseConnected(a, b) }
	return (all[leader].Unfit || worse(leader, next)) && !worse(next, leader)
}

// Hung reports whether a node's storage has not responded for ten seconds, while that of a majority has.
func (n *Node) Hung(id redoubt.NodeID) bool { return n.conditions().stalled(id, hungStall) }

// Exhausted reports whether a node is known to lack file descriptors or memory.
func (n *Node) Exhausted(id redoubt.NodeID) bool {
	c := n.conditions()[id]
	return c != nil && c.Exhausted
}

// Sound reports whether a node's storage is known to respond, to work and to have room.
func (n *Node) Sound(id redoubt.NodeID) bool { return n.conditions().sound(id) }

// Slower reports whether the storage of a has lately been much slower than that of b, which is Sound.
func (n *Node) Slower(a, b redoubt.NodeID) bool { return n.conditions().slower(a, b) }

// WorseConnected reports whether a has lost more links to other nodes than b, which is Sound.
func (n *Node) WorseConnected(a, b redoubt.NodeID) bool { return n.conditions().worseConnected(a, b) }

// Connected reports whether a node is in contact with the site, even if not with this node.
func (n *Node) Connected(id redoubt.NodeID) bool {
	all := n.conditions()
	if n.Alive(id) {
		return all[id] == nil || len(all)-len(all[id].Misses) > len(all)/2
	}
	for other := range all {
		if all.hears(other, id) {
			return true
		}
	}
	return false
}

// WatchStorage counts the time until end is called as a disk operation of this node. It is for
// files that may be on another device than the Raft log.
func (n *Node) WatchStorage() (end func()) { return n.dog.begin("") }

// probeStorage writes to the disk once a second, because an idle Raft log would not show that it hangs.
func (n *Node) probeStorage() {
	for range uptime.Aligned(n.ctx, time.Second) {
		if len(n.conditions()) < 3 {
			continue // The others could not continue without this node.
		}
		end := n.WatchStorage()
		err := writeProbe(n.o.Dir)
		n.exhausted.Store(redoubt.IsExhausted(err))
		// An exhausted leader keeps leading, because it could not accept the next leader's connections.
		failed := err != nil && !redoubt.IsExhausted(err)
		n.unfit.Store(failed || n.broken(n.o.ID) != "" || n.full(n.o.ID))
		end()
	}
}

func writeProbe(dir string) error {
	f, err := vfs.OS.OpenFile(filepath.Join(dir, probeFile), os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = f.WriteAt([]byte{0}, 0)
	return cmp.Or(err, f.Sync(), f.Close())
}

var errStalled = errors.New("this node's disk does not respond, so another node should lead")

// mayLead is asked before each request that Raft sends as a leader or a candidate. Raft cannot hand
// over while it waits for the disk, but without heartbeats the others elect a new leader.
func (n *Node) mayLead() error {
	if n.conditions().stalled(n.o.ID, leaderStall) {
		return errStalled
	}
	return nil
}

// yieldDuty hands the leadership to a node that is in a better condition.
func (n *Node) yieldDuty() {
	for range uptime.Aligned(n.ctx, n.o.Timeouts.Ping) {
		if !n.IsLeader() {
			continue
		}
		nodes, all := n.catalog.Nodes(), n.conditions()
		i := slices.IndexFunc(nodes, func(p catalog.NodeInfo) bool { return all.betterLeader(p.ID, n.o.ID) && n.votes(p.ID) })
		if i < 0 {
			continue
		}
		err := await(n.ctx, n.raft.LeadershipTransferToServer(raft.ServerID(nodes[i].ID), raft.ServerAddress(nodes[i].Addr)))
		n.o.Logger.Warn("asked a node with better storage or network links to lead", "node", nodes[i].ID, "err", err)
		_ = uptime.Sleep(n.ctx, n.o.Timeouts.Attempt) // Nothing is committed during an attempt.
	}
}

func (n *Node) votes(id redoubt.NodeID) bool {
	servers, _, _ := n.servers() // none while the node closes
	return slices.ContainsFunc(servers, func(s raft.Server) bool { return s.ID == raft.ServerID(id) && s.Suffrage == raft.Voter })
}
