package catalog

import (
	"fmt"
	"slices"

	"github.com/redoubt-dr/redoubt"
)

// AbandonNode is a forced RemoveNode that may lose segments of branches, such as those that a
// ResumeProduction has left behind. Result: nil. ErrState if a group's current history needs the node.
type AbandonNode struct{ ID redoubt.NodeID }

func (c AbandonNode) kind() kind      { return kindAbandonNode }
func (c *AbandonNode) code(cd *coder) { cd.nodeID(&c.ID) }
func (c AbandonNode) check() error    { return redoubt.ValidName("node", string(c.ID)) }

func (c AbandonNode) apply(s *state) (any, error) {
	const op = "remove node"
	n, err := s.node(op, c.ID)
	if err != nil {
		return nil, err
	}
	if err := s.enoughWithout(op, c.ID); err != nil {
		return nil, err
	}
	if !s.onlyBranchesNeed(c.ID, anyNode, anyGroup) {
		return nil, fail(op, string(c.ID), fmt.Errorf("the current history of a group cannot be read without it: %w", redoubt.ErrState), "")
	}
	s.remove(n)
	return nil, nil
}

// AbandonSegments is a forced RemoveNode that may leave up to Max segments with too few whole shards.
// The shards on other nodes stay. Result: nil. ErrState if more segments need the node, or if the
// current history of a group with a retention lock does.
type AbandonSegments struct {
	ID  redoubt.NodeID
	Max uint64
}

func (c AbandonSegments) kind() kind   { return kindAbandonSegments }
func (c AbandonSegments) check() error { return redoubt.ValidName("node", string(c.ID)) }

func (c *AbandonSegments) code(cd *coder) {
	cd.nodeID(&c.ID)
	cd.u64(&c.Max)
}

func (c AbandonSegments) apply(s *state) (any, error) {
	const op = "remove node"
	n, err := s.node(op, c.ID)
	if err != nil || n.State == NodeRemoved {
		return nil, err
	}
	if err := s.enoughWithout(op, c.ID); err != nil {
		return nil, err
	}
	if lost := s.lostWithout(c.ID, anyNode); lost > c.Max {
		return nil, fail(op, string(c.ID), fmt.Errorf("%d segments cannot be rebuilt without it, not only %d: %w", lost, c.Max, redoubt.ErrState),
			"check that the other nodes are intact: redoubt node list")
	}
	locked := func(id redoubt.GroupID) bool { return s.locks.of[id] != nil }
	if !s.onlyBranchesNeed(c.ID, anyNode, locked) {
		return nil, fail(op, string(c.ID), fmt.Errorf("a group with a retention lock needs it: %w", redoubt.ErrState),
			"run redoubt resync GROUP to get usable points again; the node can be removed once the old points have expired, and redoubt node replace moves all other data meanwhile")
	}
	s.remove(n)
	return nil, nil
}

func anyNode(redoubt.NodeID) bool   { return true }
func anyGroup(redoubt.GroupID) bool { return true }

// OnlyBranchesNeed reports whether all segments that LostWithout counts are on branches, and have no
// shard on another node that is down.
func (c *Catalog) OnlyBranchesNeed(id redoubt.NodeID, live func(redoubt.NodeID) bool) bool {
	live = c.askAll(live)
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.s.onlyBranchesNeed(id, live, anyGroup)
}

func (s *state) onlyBranchesNeed(id redoubt.NodeID, live func(redoubt.NodeID) bool, among func(redoubt.GroupID) bool) bool {
	only, branchPacks := true, map[redoubt.GroupID]map[uint64]bool{}
	s.each(func(n redoubt.NodeID) bool { return n == id }, func(key epochKey, h *history, i uint64) bool {
		if r, g := h.at(i), s.groups[key.group]; among(key.group) && s.needs(r, id, live) {
			contains := func(st redoubt.Stretch) bool { return st.Epoch == key.epoch && r.first <= st.To }
			onBranch := !slices.ContainsFunc(g.Lineage.Path(g.Committed), contains)
			if h.sparse {
				if branchPacks[g.ID] == nil {
					branchPacks[g.ID] = s.branchPacks(g)
				}
				onBranch = branchPacks[g.ID][i]
			}
			only = only && s.needs(r, id, anyNode) && onBranch
		}
		return only
	})
	return only
}
