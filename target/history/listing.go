package history

import (
	"context"
	"slices"
	"sort"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/timeline"
)

// Listing is the recovery points on the history that leads to a group's current
// state, as they were at one moment, by number: 0 is the newest. It knows where
// each of them is without having looked at the others, so it costs the same for a
// year of points as for an hour.
type Listing struct {
	h    *History
	g    catalog.Group
	r    catalog.Retention
	lock catalog.Lock
	gaps []timeline.Gap
	now  int64
	runs []run // the newest first

	checks  []catalog.Check
	past    timeline.Timeline
	spans   []timeline.OverlaySpan // that have a point in the listing, newest first
	changed bool                   // disks have joined or left, or have grown
}

// run is points that follow one another: the ends of segments, all LSNs of which
// are points, or single ones: cuts, and the points below the horizon of retention.
type run struct {
	epoch    redoubt.Epoch
	from, to redoubt.LSN     // that are points, of the segments
	last     uint64          // ordinal of the newest segment
	kept     []timeline.Kept // single points; nil: segments
	n        int
	newer    int // points in the runs before this one
}

// List returns the group's recovery points. It answers for everything that was
// committed before the call.
func (h *History) List(ctx context.Context, id redoubt.GroupID) (*Listing, error) {
	g, err := h.CurrentGroup(ctx, id)
	if err != nil {
		return nil, err
	}
	return h.list(g, g.Committed), nil
}

// AllPoints returns every recovery point on the history that leads to a position, oldest first. Unlike
// a Listing, it includes the points within a segment: each LSN in a stretch is one.
func (h *History) AllPoints(ctx context.Context, id redoubt.GroupID, to redoubt.Position) (out []redoubt.Stretch, _ error) {
	g, err := h.CurrentGroup(ctx, id)
	if err != nil {
		return nil, err
	}
	for _, b := range slices.Backward(h.list(g, to).runs) {
		if b.kept == nil {
			out = append(out, redoubt.Stretch{Epoch: b.epoch, From: b.from - 1, To: b.to})
		}
		for _, k := range b.kept {
			out = append(out, redoubt.Stretch{Epoch: b.epoch, From: k.LSN - 1, To: k.LSN})
		}
	}
	return out, nil
}

// list returns the points on the history that leads to a position.
func (h *History) list(g catalog.Group, to redoubt.Position) *Listing {
	c, id := h.o.Catalog, g.ID
	l := &Listing{h: h, g: g, r: c.Retention(id), gaps: c.Gaps(id), now: h.Clock(&g), checks: c.Checks(id), changed: len(c.DiskEvents(id)) > 0}
	l.lock, _ = c.Lock(id)
	if g.Baseline == 0 {
		return l
	}
	l.past, _ = c.Timeline(id)
	l.spans = l.past.OverlaySpansOn(g.Lineage.Path(to))
	for _, st := range g.Lineage.Path(to) {
		if st.To > st.From {
			l.stretch(st)
		}
	}
	return l
}

// Len is the number of points.
func (l *Listing) Len() int {
	if len(l.runs) == 0 {
		return 0
	}
	b := l.runs[len(l.runs)-1]
	return b.newer + b.n
}

func (l *Listing) add(b run) {
	if b.newer = l.Len(); b.n > 0 {
		l.runs = append(l.runs, b)
	}
}

// stretch adds the points of one epoch: segments above the horizon, but where a
// gap hides them, and single points below it.
func (l *Listing) stretch(st redoubt.Stretch) {
	track := l.r.Track(st.Epoch)
	low := max(l.g.Baseline, track.Horizon, st.From+1)
	for to := st.To; to >= low; {
		if gap, in := timeline.GapAt(l.gaps, redoubt.Position{Epoch: st.Epoch, LSN: to}); in {
			to = gap.After
			continue
		}
		from, next := low, low-1
		for _, gap := range l.gaps { // the last one before
			if gap.Epoch == st.Epoch && !gap.Open() && gap.Whole <= to && gap.Whole > from {
				from, next = gap.Whole, gap.After
			}
		}
		if l.past.Cuts.Only(st.Epoch) {
			cuts := l.past.Cuts.In(redoubt.Stretch{Epoch: st.Epoch, From: from - 1, To: to})
			l.add(run{epoch: st.Epoch, kept: cuts, n: len(cuts)})
			to = next
			continue
		}
		a, ok1 := l.h.o.Catalog.FindSegment(l.g.ID, st.Epoch, from)
		b, ok2 := l.h.o.Catalog.FindSegment(l.g.ID, st.Epoch, to)
		if !ok1 || !ok2 {
			break
		}
		l.add(run{epoch: st.Epoch, from: from, to: to, last: b.Ordinal, n: int(b.Ordinal - a.Ordinal + 1)})
		to = next
	}
	ps := track.Points
	a := sort.Search(len(ps), func(i int) bool { return ps[i].LSN > st.From })
	b := sort.Search(len(ps), func(i int) bool { return ps[i].LSN > st.To })
	l.add(run{epoch: st.Epoch, kept: ps[a:b], n: b - a})
}

// find returns the run of point number i, and which one of it that is.
func (l *Listing) find(i int) (*run, int) {
	k := sort.Search(len(l.runs), func(k int) bool { return l.runs[k].newer > i }) - 1
	return &l.runs[k], i - l.runs[k].newer
}

// segment returns that of point number i of the run.
func (l *Listing) segment(b *run, i int) (catalog.Segment, bool) {
	s := l.h.o.Catalog.Segments(l.g.ID, b.epoch, b.last-uint64(i), 1)
	if len(s) == 0 {
		return catalog.Segment{}, false
	}
	return s[0], true
}

// Around returns the number of the first of up to limit points that lie nearest to
// the time, Unix nanoseconds.
func (l *Listing) Around(at int64, limit int) int {
	i := sort.Search(l.Len(), func(i int) bool {
		b, i := l.find(i)
		if b.kept != nil {
			return b.kept[len(b.kept)-1-i].Time <= at
		}
		sg, _ := l.segment(b, i)
		return sg.LastTime <= at
	})
	return max(0, min(i-limit/2, l.Len()-limit))
}
