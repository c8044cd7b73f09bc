package catalog

import (
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/timeline"
)

// What the catalog stores of a group's past, as package timeline defines it.
type (
	Gap      = timeline.Gap
	GapCause = timeline.GapCause
	Track    = timeline.Track
	Kept     = timeline.Kept
	Mark     = timeline.Mark
	Bookmark = timeline.Bookmark
	Pin      = timeline.Pin
	PinKind  = timeline.PinKind
	Policy   = timeline.Policy
	Tier     = timeline.Tier
)

// Values of those types.
const (
	GapOverflow = timeline.GapOverflow
	GapResync   = timeline.GapResync
	GapReread   = timeline.GapReread
	NoPoint     = timeline.NoPoint
	PinOperator = timeline.PinOperator
	PinHold     = timeline.PinHold
	PinExport   = timeline.PinExport
)

// GapAt is timeline.GapAt.
func GapAt(gaps []Gap, p redoubt.Position) (Gap, bool) { return timeline.GapAt(gaps, p) }

// Visible is timeline.Visible.
func Visible(gaps []Gap, path []redoubt.Stretch) redoubt.Position {
	return timeline.Visible(gaps, path)
}

// Timeline returns the past of a group, all of it as it is at one moment.
func (c *Catalog) Timeline(id redoubt.GroupID) (timeline.Timeline, bool) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	g, ok := c.s.groups[id]
	if !ok {
		return timeline.Timeline{}, false
	}
	t := c.s.timeline(g)
	t.Exists = func(b *Bookmark) bool {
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
		Exists: func(b *Bookmark) bool { return s.shown(g.ID, b) }}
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

// DefaultPolicy is timeline.DefaultPolicy.
func DefaultPolicy() Policy { return timeline.DefaultPolicy() }

// ParsePolicy is timeline.ParsePolicy.
func ParsePolicy(s string) (Policy, error) { return timeline.ParsePolicy(s) }

// ParseSpan is timeline.ParseSpan.
func ParseSpan(s string) (time.Duration, error) { return timeline.ParseSpan(s) }

// FormatSpan is timeline.FormatSpan.
func FormatSpan(d time.Duration) string { return timeline.FormatSpan(d) }
