package catalog

import (
	"fmt"
	"maps"
	"strings"

	"github.com/redoubt-dr/redoubt"
)

// DrainNode has the node's shards and groups move to others, or, with Cancel,
// lets it stay. With Successor all shards go there; with Leave the leader
// removes the node when it has nothing left. Result: nil. ErrState if too few
// nodes would be left for the groups' shards.
type DrainNode struct {
	ID        redoubt.NodeID
	Successor redoubt.NodeID // "": spread
	Leave     bool
	Cancel    bool
}

func (c DrainNode) kind() kind { return kindDrainNode }

func (c *DrainNode) code(cd *coder) {
	cd.nodeID(&c.ID)
	cd.nodeID(&c.Successor)
	cd.bool(&c.Leave)
	cd.bool(&c.Cancel)
}

func (c DrainNode) check() error {
	if c.Cancel && (c.Leave || c.Successor != "") {
		return invalid("drain node", string(c.ID), "cancel and a successor at once")
	}
	if c.Successor == c.ID {
		return fail("replace node", string(c.ID), fmt.Errorf("by itself: %w", redoubt.ErrInvalid), "name another node, such as one that was just added: redoubt node add NAME")
	}
	if c.Successor != "" {
		if err := redoubt.ValidName("node", string(c.Successor)); err != nil {
			return err
		}
	}
	return redoubt.ValidName("node", string(c.ID))
}

func (c DrainNode) apply(s *state) (any, error) {
	const op = "drain node"
	n, err := s.node(op, c.ID)
	if err != nil {
		return nil, err
	}
	if n.State != NodeDraining && (n.State != NodeActive || c.Cancel) {
		return nil, fail(op, string(c.ID), fmt.Errorf("it is %s: %w", n.State, redoubt.ErrState), "")
	}
	if c.Cancel {
		n.State, n.Successor, n.Leave = NodeActive, "", false
		s.setNode(n)
		return nil, nil
	}
	if c.Successor != "" {
		to, known := s.nodes[c.Successor]
		switch {
		case !known:
			return nil, fail("replace node", string(c.ID), fmt.Errorf("node %s: %w", c.Successor, redoubt.ErrNotFound),
				"let it come in first: redoubt node add "+string(c.Successor)+", and target.join in its configuration")
		case to.State == NodeInvited:
			return nil, fail("replace node", string(c.ID), fmt.Errorf("%s has not come yet: %w", c.Successor, redoubt.ErrState),
				"start redoubtd on it, with target.join; its log says what it waits for")
		case to.State != NodeActive:
			return nil, fail("replace node", string(c.ID), fmt.Errorf("%s is %s: %w", c.Successor, to.State, redoubt.ErrState),
				"the new node must be active: redoubt node list")
		}
	}
	if err := s.enoughWithout(op, c.ID); err != nil {
		return nil, err
	}
	n.State, n.Successor, n.Leave = NodeDraining, c.Successor, c.Leave
	s.setNode(n)
	return nil, nil
}

// enoughWithout refuses to do without a node that the groups' shards need.
func (s *state) enoughWithout(op string, id redoubt.NodeID) error {
	left := s.inState(NodeActive, id)
	need, group := s.widest()
	if left >= max(need, 1) {
		return nil
	}
	why := fmt.Errorf("%d active nodes would be left, group %s needs %d: %w", left, group, need, redoubt.ErrState)
	if need == 0 {
		why = fmt.Errorf("it is the last active node: %w", redoubt.ErrState)
	}
	for _, n := range s.nodeIDs() {
		if st := s.nodes[n].State; n != id && (st == NodeJoining || st == NodeInvited) {
			return fail(op, string(id), why, fmt.Sprintf("wait until %s, which is %s, is active: redoubt node list", n, st))
		}
	}
	return fail(op, string(id), why, "add a node first: redoubt node add NAME")
}

// RemoveNode takes a node out of the cluster for good. Without Force it must
// have nothing left (DrainNode). With Force it is given up with what it holds,
// if the others can rebuild that; their shards move on as if it were drained.
// An invitation is taken back. Result: nil; removing twice is the same as
// once. ErrState if the node still has something, or too few nodes would be left.
type RemoveNode struct {
	ID    redoubt.NodeID
	Force bool
}

func (c RemoveNode) kind() kind { return kindRemoveNode }

func (c *RemoveNode) code(cd *coder) {
	cd.nodeID(&c.ID)
	cd.bool(&c.Force)
}

func (c RemoveNode) check() error { return redoubt.ValidName("node", string(c.ID)) }

func (c RemoveNode) apply(s *state) (any, error) {
	const op = "remove node"
	n, err := s.node(op, c.ID)
	if err != nil {
		return nil, err
	}
	switch n.State {
	case NodeRemoved:
		return nil, nil
	case NodeInvited:
		delete(s.nodes, c.ID)
		return nil, nil
	case NodeActive, NodeDraining:
		if err := s.mayGo(op, c); err != nil {
			return nil, err
		}
	}
	s.remove(n)
	return nil, nil
}

func (s *state) remove(n NodeInfo) {
	s.forgetShards(n.ID)
	maps.DeleteFunc(s.moves, func(_ shardKey, to redoubt.NodeID) bool { return to == n.ID })
	n.State, n.Successor, n.Leave = NodeRemoved, "", false
	s.setNode(n)
}

func (s *state) mayGo(op string, c RemoveNode) error {
	if err := s.enoughWithout(op, c.ID); err != nil {
		return err
	}
	if c.Force {
		if lost := s.lostWithout(c.ID, func(redoubt.NodeID) bool { return true }); lost > 0 {
			return fail(op, string(c.ID), fmt.Errorf("%d segments could not be rebuilt without it: %w", lost, redoubt.ErrState),
				"bring the node back, or wait until the other nodes have repaired what they lack")
		}
		return nil
	}
	if has := s.holds(c.ID); len(has) > 0 {
		return fail(op, string(c.ID), fmt.Errorf("it has %s: %w", strings.Join(has, ", "), redoubt.ErrState),
			"redoubt node drain "+string(c.ID)+"; a dead node is replaced (node replace) or given up (node remove --force)")
	}
	return nil
}

// holds says what keeps a node from being removed.
func (s *state) holds(id redoubt.NodeID) []string { return s.holdsWith(id, s.heldBy(id).Shards) }

func (s *state) holdsWith(id redoubt.NodeID, shards uint64) (out []string) {
	if shards > 0 {
		out = append(out, fmt.Sprintf("%d shards", shards))
	}
	own := 0
	for _, g := range s.groups {
		if g.Owner == id {
			own++
		}
	}
	if own > 0 {
		out = append(out, fmt.Sprintf("the stream of %d groups", own))
	}
	for _, gid := range s.groupIDs() {
		if s.groups[gid].Writer == TargetWriter(id) {
			out = append(out, "the production disks of group "+string(gid))
		}
	}
	return out
}

// lostWithout counts the segments that have fewer than k durable shards on
// live nodes other than id.
func (s *state) lostWithout(id redoubt.NodeID, live func(redoubt.NodeID) bool) (lost uint64) {
	s.each(func(n redoubt.NodeID) bool { return n == id }, func(_ epochKey, h *history, i uint64) bool {
		if s.needs(h.at(i), id, live) {
			lost++
		}
		return true
	})
	return lost
}

// needs reports whether the live nodes other than id have too few shards of a segment.
func (s *state) needs(r *record, id redoubt.NodeID, live func(redoubt.NodeID) bool) bool {
	p, have := &s.places.list[r.place], 0
	for shard, n := range p.nodes {
		if r.stored&(1<<shard) != 0 && n != id && live(n) {
			have++
		}
	}
	return have < int(p.k)
}

// forgetShards notes that nothing of what the node held is stored any more.
func (s *state) forgetShards(id redoubt.NodeID) {
	s.each(func(n redoubt.NodeID) bool { return n == id }, func(_ epochKey, h *history, i uint64) bool {
		for shard, n := range s.places.list[h.at(i).place].nodes {
			if n == id {
				s.edit(h, i, func(r *record) { r.stored &^= 1 << shard })
			}
		}
		return true
	})
}
