package catalog

import (
	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/timeline"
)

// Timeline returns the past of a group, all of it as it is at one moment.
func (c *Catalog) Timeline(id redoubt.GroupID) (timeline.Timeline, bool) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	g, ok := c.s.groups[id]
	if !ok {
		return timeline.Timeline{}, false
	}
	t := c.s.timeline(g)
	t.Exists = func(b *timeline.Bookmark) bool {
		c.mu.RLock()
		defer c.mu.RUnlock()
		return c.s.shown(id, b)
	}
	return t, true
}

func (s *state) timeline(g *Group) timeline.Timeline {
	r := s.retention(g.ID)
	t := timeline.Timeline{Group: g.ID, Lineage: g.Lineage, Committed: g.Committed, Baseline: g.Baseline,
		Gaps: s.gaps[g.ID], Cuts: s.cuts[g.ID], Tracks: r.Tracks, Bookmarks: s.marks[g.ID], Pins: r.Pins, Marks: r.Marks,
		Exists: func(b *timeline.Bookmark) bool { return s.shown(g.ID, b) }}
	if l, ok := s.locks.of[g.ID]; ok {
		t.Lock = l.Tiers
	}
	if g.State == StateFailedOver || g.State == StateReverseReplicating {
		t.Production = g.Written(g.Promoted)
		if base := g.Written(g.Base()); base != t.Production {
			t.Moved = base
		}
	}
	for _, f := range g.Lineage {
		t.Heads = append(t.Heads, s.head(g.ID, f))
	}
	return t
}

// head returns the last stored write of an epoch, or where it was forked.
func (s *state) head(id redoubt.GroupID, f redoubt.Fork) redoubt.LSN {
	if h := s.history(id, f.Epoch); h.len() > 0 {
		return h.at(h.len() - 1).last
	}
	return f.At
}
