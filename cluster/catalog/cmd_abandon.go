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
	if !s.onlyBranchesNeed(c.ID, anyNode) {
		return nil, fail(op, string(c.ID), fmt.Errorf("the current history of a group cannot be read without it: %w", redoubt.ErrState), "")
	}
	s.remove(n)
	return nil, nil
}

func anyNode(redoubt.NodeID) bool { return true }

// OnlyBranchesNeed reports whether all segments that LostWithout counts are on branches, and have no
// shard on another node that is down.
func (c *Catalog) OnlyBranchesNeed(id redoubt.NodeID, live func(redoubt.NodeID) bool) bool {
	live = c.askAll(live)
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.s.onlyBranchesNeed(id, live)
}

func (s *state) onlyBranchesNeed(id redoubt.NodeID, live func(redoubt.NodeID) bool) bool {
	only, branchPacks := true, map[redoubt.GroupID]map[uint64]bool{}
	s.each(func(n redoubt.NodeID) bool { return n == id }, func(key epochKey, h *history, i uint64) bool {
		if r, g := h.at(i), s.groups[key.group]; s.needs(r, id, live) {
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
