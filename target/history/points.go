package history

import (
	"context"
	"math/bits"
	"slices"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/timeline"
)

// Point is the end of a segment; every LSN from First on is a recovery point
// too. Below the horizon of retention First is the position itself.
type Point struct {
	Position redoubt.Position `json:"position"`
	Time     int64            `json:"time"`  // of the last write, Unix nanoseconds
	First    redoubt.LSN      `json:"first"` // first LSN of the segment, or the baseline within it
	Since    int64            `json:"since"` // time of the segment's first write, Unix nanoseconds
	Bytes    uint32           `json:"bytes"` // of the stored delta
	Degraded bool             `json:"degraded,omitempty"`
	Tier     string           `json:"tier"`               // for which it is kept at present
	Bookmark string           `json:"bookmark,omitempty"` // the newest in it
	App      bool             `json:"app,omitempty"`      // that is application-consistent
	Check    *catalog.Check   `json:"check,omitempty"`    // the newest in it
	Disks    []redoubt.Disk   `json:"disks,omitempty"`    // at the position, if they are not the group's of now
}

// Points lists the recovery points on the history that leads to the current
// state, newest first, at most limit of them.
func (h *History) Points(ctx context.Context, id redoubt.GroupID, limit int) ([]Point, error) {
	l, err := h.List(ctx, id)
	if err != nil {
		return nil, err
	}
	return l.Points(ctx, 0, limit)
}

// Points returns the points from number from on, 0 being the newest, at most limit
// of them, newest first.
func (l *Listing) Points(ctx context.Context, from, limit int) (out []Point, err error) {
	for i := from; i < min(l.Len(), from+limit); i++ {
		p, err := l.at(ctx, i)
		if err != nil {
			return nil, err
		}
		out = append(out, p)
	}
	return out, nil
}

// at returns point number i.
func (l *Listing) at(ctx context.Context, i int) (Point, error) {
	b, i := l.find(i)
	if b.kept != nil {
		k := b.kept[len(b.kept)-1-i]
		sg, _ := l.h.o.Catalog.FindSegment(l.g.ID, b.epoch, k.LSN)
		p := l.point(&sg, redoubt.Position{Epoch: b.epoch, LSN: k.LSN}, k.Time)
		l.name(&p)
		return p, nil
	}
	sg, ok := l.segment(b, i)
	if !ok {
		return Point{}, &redoubt.Error{Op: "list the recovery points of group", Object: string(l.g.ID), Err: redoubt.ErrUnavailable, Hint: "the group's history changed while it was being listed; try again"}
	}
	p := l.point(&sg, redoubt.Position{Epoch: b.epoch, LSN: min(sg.Last, b.to)}, sg.LastTime)
	p.First, p.Since = max(sg.First, b.from), sg.FirstTime
	if sg.Last > b.to { // the epoch was left in the middle of this segment
		past, _ := l.h.o.Catalog.Timeline(l.g.ID)
		at, err := past.TimeOf(p.Position, l.h.Times(ctx, &l.g))
		if err != nil {
			return Point{}, err
		}
		p.Time = at
	}
	l.name(&p)
	return p, nil
}

func (l *Listing) point(sg *catalog.Segment, at redoubt.Position, t int64) Point {
	p := Point{Position: at, Time: t, First: at.LSN, Since: t, Bytes: sg.Size, Degraded: bits.OnesCount64(sg.Stored) < int(sg.K)+int(sg.M),
		Tier: l.r.Policy.Names()[l.r.Policy.TierOf(t, l.now)+1]}
	if l.lock.Has(at) {
		p.Tier = "lock " + timeline.FormatSpan(l.lock.Period)
	}
	for _, pin := range l.r.Pins {
		if pin.Position == at {
			p.Tier = pin.Kind.String() + " " + pin.Name
		}
	}
	return p
}

// sameSet reports whether the lists are of the same disks, whatever their sizes.
func sameSet(a, b []redoubt.Disk) bool {
	return len(a) == len(b) && !slices.ContainsFunc(a, func(d redoubt.Disk) bool {
		return !slices.ContainsFunc(b, func(k redoubt.Disk) bool { return k.ID == d.ID })
	})
}

// name puts the newest bookmark and recovery check of the point's stretch to it,
// and its disks.
func (l *Listing) name(p *Point) {
	st := redoubt.Stretch{Epoch: p.Position.Epoch, From: p.First - 1, To: p.Position.LSN}
	for _, b := range l.h.o.Catalog.Bookmarks(l.g.ID, st, 1, nil) {
		p.Bookmark, p.App = b.Name, b.App
	}
	for i := range l.checks {
		if at := l.g.Written(l.checks[i].Position); at.Epoch == st.Epoch && at.LSN > st.From && at.LSN <= st.To {
			p.Check = &l.checks[i]
		}
	}
	if l.changed {
		if there := l.h.o.Catalog.DisksAt(l.g.ID, p.Position); !sameSet(there, l.g.Disks) {
			p.Disks = there
		}
	}
}

// Bookmarks lists the bookmarks on the history that leads to the current state
// whose points are there, newest first, at most limit of them.
func (h *History) Bookmarks(ctx context.Context, id redoubt.GroupID, limit int) ([]timeline.Bookmark, error) {
	if _, err := h.CurrentGroup(ctx, id); err != nil {
		return nil, err
	}
	past, _ := h.o.Catalog.Timeline(id)
	if past.Baseline == 0 {
		return nil, nil
	}
	return past.Marked(past.Lineage.Path(past.Committed), limit, func(*timeline.Bookmark) bool { return true }), nil
}

// Gaps returns the ranges without points on the history that leads to the
// current state, the newest first.
func (h *History) Gaps(id redoubt.GroupID) ([]timeline.Gap, error) {
	if _, err := h.Group(id); err != nil {
		return nil, err
	}
	past, _ := h.o.Catalog.Timeline(id)
	return past.GapsTo(past.Committed), nil
}

// Branches returns the parts of the group's history that are not on the way to
// its present, each up to its newest point.
func (h *History) Branches(id redoubt.GroupID) ([]redoubt.Stretch, error) {
	g, err := h.Group(id)
	if err != nil {
		return nil, err
	}
	past, _ := h.o.Catalog.Timeline(g.ID)
	_, branches := past.Lines()
	var out []redoubt.Stretch
	for _, b := range branches {
		if p, ok := past.Newest(b); ok {
			b.To = p.LSN
			out = append(out, b)
		}
	}
	return out, nil
}
