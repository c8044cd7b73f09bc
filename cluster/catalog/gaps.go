package catalog

import (
	"fmt"
	"slices"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/timeline"
)

// keptGaps is how many closed gaps of a group stay although every point around
// them is below the horizon of retention: they are of interest, and no more.
const keptGaps = 256

// Gaps returns the gaps of a group's history, by epoch and LSN.
func (c *Catalog) Gaps(id redoubt.GroupID) []timeline.Gap {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.s.gaps[id]
}

// OpenGapOf returns the gap of the epoch that has no end yet.
func (c *Catalog) OpenGapOf(id redoubt.GroupID, e redoubt.Epoch) (timeline.Gap, bool) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	i := c.s.openGap(id, e)
	if i < 0 {
		return timeline.Gap{}, false
	}
	return c.s.gaps[id][i], true
}

// openGap returns the place of the epoch's open gap, or -1. Only gaps of the cause
// GapReread can follow it.
func (s *state) openGap(id redoubt.GroupID, e redoubt.Epoch) int {
	return slices.IndexFunc(s.gaps[id], func(g timeline.Gap) bool { return g.Epoch == e && g.Open() })
}

// hidden returns the gap in which p lies, if it lies in one.
func (s *state) hidden(g *Group, p redoubt.Position) (timeline.Gap, bool) {
	past := s.timeline(g)
	return past.Hidden(g.Written(p))
}

// catchingUp returns the gap in which p lies, if it is one that a baseline ends.
func (s *state) catchingUp(g *Group, p redoubt.Position) (timeline.Gap, bool) {
	p = g.Written(p)
	for _, gap := range s.gaps[g.ID] {
		if gap.Cause != timeline.GapReread && gap.Hides(p) {
			return gap, true
		}
	}
	return timeline.Gap{}, false
}

// visible refuses a position that lies in a gap.
func (s *state) visible(op string, g *Group, p redoubt.Position) error {
	gap, in := s.hidden(g, p)
	if !in {
		return nil
	}
	return fail(op, string(g.ID), fmt.Errorf("point %s lies in a gap (%s): %w", p, gap.Cause, redoubt.ErrNotFound), gap.Hint())
}

// addGap puts a gap into the group's list. The list is never changed in place.
func (s *state) addGap(id redoubt.GroupID, gap timeline.Gap) {
	list := slices.DeleteFunc(slices.Clone(s.gaps[id]), func(old timeline.Gap) bool { return s.faded(id, &old) })
	at, _ := slices.BinarySearchFunc(list, gap, func(a, b timeline.Gap) int {
		return redoubt.Position{Epoch: a.Epoch, LSN: a.After}.Compare(redoubt.Position{Epoch: b.Epoch, LSN: b.After})
	})
	s.gaps[id] = slices.Insert(list, at, gap)
}

// faded reports whether a gap says nothing any more: retention names the single
// points that are left around it.
func (s *state) faded(id redoubt.GroupID, gap *timeline.Gap) bool {
	t := s.retention(id).Track(gap.Epoch)
	return len(s.gaps[id]) >= keptGaps && !gap.Open() && gap.Whole < t.Horizon
}

// closeGap ends the epoch's open gap, if it has one, with the segment sg, which
// completes the content: from its baseline on there are points again. While the
// first copy is under way there were none before either, and the gap goes.
func (s *state) closeGap(g *Group, sg *Segment) {
	i := s.openGap(g.ID, sg.Epoch)
	if i < 0 {
		return
	}
	list := slices.Clone(s.gaps[g.ID])
	if g.Baseline == 0 {
		list = slices.Delete(list, i, i+1)
	} else {
		list[i].Whole, list[i].Until = sg.Baseline, sg.LastTime
	}
	s.gaps[g.ID] = list
}

// inherit begins a gap in the epoch that forks at f, if it forks inside of one,
// and returns the state that g then has instead of next.
func (s *state) inherit(g *Group, f redoubt.Fork, next State) State {
	gap, in := s.catchingUp(g, redoubt.Position{Epoch: f.Parent, LSN: f.At})
	if !in {
		return next
	}
	s.addGap(g.ID, timeline.Gap{Epoch: f.Epoch, After: f.At, Since: gap.Since, Opened: gap.Opened, Cause: gap.Cause})
	if next == StateProtected {
		return StateResyncing
	}
	return next
}
