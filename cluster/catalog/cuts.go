package catalog

import (
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/timeline"
)

// SetCuts says whether only cuts are points in the current epoch (see timeline.Cuts). A cut is the
// end of a segment whose Baseline is its last LSN. Result: nil.
//
// ErrFenced if the epoch is over. ErrState if it may already have points of the other kind.
type SetCuts struct {
	Group redoubt.GroupID
	Epoch redoubt.Epoch
	Only  bool
}

func (c SetCuts) kind() kind   { return kindSetCuts }
func (c SetCuts) check() error { return redoubt.ValidName("group", string(c.Group)) }

func (c *SetCuts) code(cd *coder) {
	cd.groupID(&c.Group)
	cd.epoch(&c.Epoch)
	cd.bool(&c.Only)
}

func (c SetCuts) apply(s *state) (any, error) {
	const op = "change the capture mode of group"
	g, err := s.groupAt(op, c.Group, c.Epoch)
	if err != nil || s.cuts[g.ID].Only(g.Epoch) == c.Only {
		return nil, err
	}
	if g.Baseline != 0 && s.history(g.ID, g.Epoch).len() > 0 {
		return nil, fail(op, string(g.ID), fmt.Errorf("epoch %d has writes that were captured in the other mode: %w", g.Epoch, redoubt.ErrState),
			"run redoubt resync "+string(g.ID)+" to begin a new epoch; the recovery points are kept")
	}
	if s.putCuts(g.ID, g.Epoch, nil); !c.Only {
		delete(s.cuts[g.ID], g.Epoch)
	}
	return nil, nil
}

// OnlyCuts reports whether an epoch was written by snapshot capture.
func (c *Catalog) OnlyCuts(id redoubt.GroupID, e redoubt.Epoch) bool {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.s.cuts[id].Only(e)
}

// NewestCut returns the newest point of a group that is written by snapshot capture now. Nothing is
// known of what its VM has written since. The time is 0 if there is no point yet.
func (c *Catalog) NewestCut(id redoubt.GroupID) (p timeline.Point, captured bool) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	g, ok := c.s.groups[id]
	if !ok || g.Writer != SourceWriter(g.Source) {
		return p, false
	}
	// A new epoch is marked only when its host connects.
	if cuts := c.s.cuts[id]; !cuts.Only(g.Epoch) && !cuts.Only(g.Written(g.Committed).Epoch) {
		return p, false
	}
	past := c.s.timeline(g)
	at := past.Visible(g.Committed)
	return timeline.Point{Position: at, Time: c.s.timeAt(g, at)}, true
}

// betweenCuts reports whether p is a part of a snapshot. Its segment must not have been pruned.
// Only points are asked for among the compacted segments.
func (s *state) betweenCuts(id redoubt.GroupID, p redoubt.Position) bool {
	h := s.history(id, p.Epoch)
	i, ok := h.find(p.LSN)
	return s.cuts[id].Only(p.Epoch) && (!ok || i >= h.base && h.at(i).baseline != p.LSN)
}

// putCuts replaces the cuts of an epoch. Readers share the map, so it is copied.
func (s *state) putCuts(id redoubt.GroupID, e redoubt.Epoch, points []timeline.Kept) {
	cuts := timeline.Cuts{}
	maps.Copy(cuts, s.cuts[id])
	cuts[e] = points
	s.cuts[id] = cuts
}

// noteCut lists the end of a new segment if it is a cut. Readers see the list only up to its old
// length, so appending is safe.
func (s *state) noteCut(id redoubt.GroupID, sg *Segment) {
	if points, only := s.cuts[id][sg.Epoch]; only && sg.Baseline == sg.Last {
		s.putCuts(id, sg.Epoch, append(points, timeline.Kept{LSN: sg.Last, Time: sg.LastTime}))
	}
}

// trimCuts forgets the cuts below the new horizons. The tracks list those that are kept.
func (s *state) trimCuts(id redoubt.GroupID, changes []TrackChange) {
	for _, ch := range changes {
		if cuts := s.cuts[id]; cuts.Only(ch.Epoch) && ch.Horizon > 0 {
			s.putCuts(id, ch.Epoch, append([]timeline.Kept(nil), cuts.In(redoubt.Stretch{Epoch: ch.Epoch, From: ch.Horizon - 1, To: math.MaxUint64})...))
		}
	}
}

// cuts writes only the epochs. It follows the group's segments, in which loadCuts finds the cuts.
func (w *snapshotWriter) cuts(s *state, id redoubt.GroupID) {
	for _, epoch := range slices.Sorted(maps.Keys(s.cuts[id])) {
		w.ofGroup(recCuts, id, func(cd *coder) { cd.epoch(&epoch) })
	}
}

func (s *state) loadCuts(cd *coder) {
	id, epoch := read(cd.groupID), read(cd.epoch)
	if s.groups[id] == nil || s.cuts[id].Only(epoch) {
		cd.bad("a record of snapshot capture is repeated or belongs to an unknown group")
		return
	}
	var points []timeline.Kept
	h := s.history(id, epoch)
	for i, _ := h.find(s.retention(id).Track(epoch).Horizon); i < h.len(); i++ {
		if r := h.at(i); r.baseline == r.last {
			points = append(points, timeline.Kept{LSN: r.last, Time: r.lastTime})
		}
	}
	s.putCuts(id, epoch, points)
}
