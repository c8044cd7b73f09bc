package catalog

import (
	"fmt"
	"slices"

	"github.com/redoubt-dr/redoubt"
)

// A site of one node moves to another server by growing to two nodes and shrinking again. DrainNode
// and RemoveNode refuse that, because fewer nodes remain than the groups ask for. Instead:
//
//  1. BeginHandover drains the old node. New segments are stored only on its successor, and those
//     that the successor lacks are moved to it. Of a lost segment, only the table of writes is left
//     to move; HandOverLost records that.
//  2. Once the successor has a copy of every segment, Raft takes the old node's vote away. If the
//     node shut down while it had one, its successor would be left without a quorum.
//  3. FinishHandover removes the old node.
//
// The manifests of segments that both nodes had still name the old node. They count as whole while
// the site has one node (see SingleNode), and a node that joins later rebuilds the missing copies.

// BeginHandover drains one of a site's two nodes to the other. DrainNode can cancel it. Result: nil.
// ErrState if the site has other nodes, or if one node cannot take over all segments.
type BeginHandover struct{ ID, Successor redoubt.NodeID }

func (c BeginHandover) kind() kind   { return kindBeginHandover }
func (c BeginHandover) check() error { return DrainNode{ID: c.ID, Successor: c.Successor}.check() }

func (c *BeginHandover) code(cd *coder) {
	cd.nodeID(&c.ID)
	cd.nodeID(&c.Successor)
}

func (c BeginHandover) apply(s *state) (any, error) {
	refuse := func(why, hint string) (any, error) {
		return nil, fail("replace node", string(c.ID), fmt.Errorf("%s: %w", why, redoubt.ErrState), hint)
	}
	if !s.isPair(c.ID, c.Successor) {
		return refuse("the nodes of the site have changed", "check redoubt node list, and try again")
	}
	var blocking redoubt.GroupID
	s.each(func(id redoubt.NodeID) bool { return id == c.ID }, func(key epochKey, h *history, i uint64) bool {
		if s.places.list[h.at(i).place].k > 1 {
			blocking = key.group
		}
		return blocking == ""
	})
	if blocking != "" {
		return refuse(fmt.Sprintf("group %s has segments that need two nodes", blocking),
			"try again when the recovery points that need them have been pruned; redoubt retention set makes them expire sooner")
	}
	n := s.nodes[c.ID]
	n.State, n.Successor, n.Leave = NodeDraining, c.Successor, true
	s.setNode(n)
	return nil, nil
}

// HandOverLost makes Node the only home of lost segments of the node that it replaces. Node has
// stored their tables of writes, which later recovery points need. The segments stay lost. Those
// that no longer fit the catalog are left out. Result: nil.
type HandOverLost struct {
	Node   redoubt.NodeID
	Shards []ShardOf
}

func (c HandOverLost) kind() kind      { return kindHandOverLost }
func (c HandOverLost) check() error    { return FinishMoves(c).check() }
func (c *HandOverLost) code(cd *coder) { (*FinishMoves)(c).code(cd) }

func (c HandOverLost) apply(s *state) (any, error) {
	old := s.predecessor(c.Node)
	for _, lost := range c.Shards {
		k := lost.key()
		r, p, ok := s.shard(k)
		if !ok || r.crc != lost.CRC || r.stored != 0 || p.k != 1 || p.nodes[k.shard] != old {
			continue
		}
		for shard := range p.nodes {
			delete(s.moves, shardKey{k.epochKey, k.ordinal, uint8(shard)})
		}
		at := s.places.intern(1, 0, []redoubt.NodeID{c.Node})
		s.edit(s.epochs[k.epochKey], k.ordinal, func(r *record) { r.place = at })
	}
	return nil, nil
}

// Predecessor returns the other node of a site of two if id is replacing it, or else "".
func (c *Catalog) Predecessor(id redoubt.NodeID) redoubt.NodeID {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.s.predecessor(id)
}

func (s *state) predecessor(id redoubt.NodeID) redoubt.NodeID {
	for _, n := range s.nodes {
		if n.Leave && n.Successor == id && s.isPair(n.ID, id) {
			return n.ID
		}
	}
	return ""
}

// LostToHandOver lists the segments that need HandOverLost before successor can replace old.
func (c *Catalog) LostToHandOver(old, successor redoubt.NodeID) (out []Incoming) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	var lost uint64
	for _, h := range c.s.epochs {
		lost += h.tally.lost
	}
	if lost == 0 || !c.s.isPair(old, successor) {
		return nil
	}
	c.s.each(func(id redoubt.NodeID) bool { return id == old }, func(key epochKey, h *history, i uint64) bool {
		r := h.at(i)
		if p := &c.s.places.list[r.place]; r.stored == 0 && p.k == 1 {
			k := shardKey{key, i, uint8(slices.Index(p.nodes, old))}
			out = append(out, Incoming{ShardRef: k.ref(), UUID: c.s.groups[key.group].UUID, From: old, Segment: c.s.segment(key.epoch, i, r)})
		}
		return true
	})
	return out
}

// FinishHandover removes the node that BeginHandover drained. Result: nil. ErrState if the site
// still needs the node.
type FinishHandover struct{ ID redoubt.NodeID }

func (c FinishHandover) kind() kind      { return kindFinishHandover }
func (c FinishHandover) check() error    { return redoubt.ValidName("node", string(c.ID)) }
func (c *FinishHandover) code(cd *coder) { cd.nodeID(&c.ID) }

func (c FinishHandover) apply(s *state) (any, error) {
	n := s.nodes[c.ID]
	if !s.handingOver(n) || len(s.handoverHolds(n)) > 0 {
		return nil, fail("remove node", string(c.ID), fmt.Errorf("its successor has not taken over everything: %w", redoubt.ErrState), "")
	}
	s.remove(n)
	return nil, nil
}

// Replacement returns the command that begins to replace a node by another.
func (c *Catalog) Replacement(old, successor redoubt.NodeID) Command {
	c.mu.RLock()
	defer c.mu.RUnlock()
	if c.s.isPair(old, successor) && c.s.tooFewWithout(old) {
		return BeginHandover{ID: old, Successor: successor}
	}
	return DrainNode{ID: old, Successor: successor, Leave: true}
}

// SingleNode reports whether only one node stores shards. Every readable segment is then as
// redundant as it can be.
func (c *Catalog) SingleNode() bool {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.s.storingNodes() == 1
}

func (s *state) storingNodes() int { return s.inState(NodeActive, "") + s.inState(NodeDraining, "") }

// isPair reports whether old and an active successor are the only nodes that store shards.
func (s *state) isPair(old, successor redoubt.NodeID) bool {
	is := func(id redoubt.NodeID, states ...NodeState) bool {
		n, known := s.nodes[id]
		return known && slices.Contains(states, n.State)
	}
	return s.storingNodes() == 2 && is(old, NodeActive, NodeDraining) && is(successor, NodeActive)
}

func (s *state) tooFewWithout(id redoubt.NodeID) bool {
	need, _ := s.widest()
	return s.inState(NodeActive, id) < need
}

// handingOver reports whether a node is being replaced although RemoveNode would refuse it.
func (s *state) handingOver(n NodeInfo) bool {
	return n.State == NodeDraining && n.Leave && s.inState(NodeActive, "") > 0 && s.tooFewWithout(n.ID)
}

// handoverHolds is like holds, but leaves out the shards of which the successor has a copy.
func (s *state) handoverHolds(n NodeInfo) []string {
	if !s.isPair(n.ID, n.Successor) { // A third node has joined, so every shard can move.
		return s.holds(n.ID)
	}
	// The tallies give the answer for most of the handover, without a walk through all segments.
	var needed uint64
	for _, h := range s.epochs {
		for at, segments := range h.tally.uses {
			if nodes := s.places.list[at].nodes; slices.Contains(nodes, n.ID) && !slices.Contains(nodes, n.Successor) {
				needed += segments
			}
		}
	}
	if needed == 0 {
		needed = s.lostWithout(n.ID, func(redoubt.NodeID) bool { return true })
	}
	return s.holdsWith(n.ID, needed)
}
