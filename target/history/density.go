package history

import (
	"context"
	"math/bits"
	"slices"
	"sort"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/ship"
	"github.com/redoubt-dr/redoubt/target/shards"
	"github.com/redoubt-dr/redoubt/timeline"
)

const (
	maxSingles    = 200             // points that a Density lists one by one
	exactSegments = 32              // of a range whose heads are all read
	headPatience  = 5 * time.Second // for all heads of one Density
)

// Buckets divides the time [From, To), in Unix nanoseconds, into N equal parts.
// From is not negative and less than To, and N is positive.
type Buckets struct {
	From, To int64
	N        int
}

// Start returns when bucket i begins; that of N is To.
func (b Buckets) Start(i int) int64 {
	hi, lo := bits.Mul64(uint64(b.To-b.From), uint64(i))
	q, _ := bits.Div64(hi, lo, uint64(b.N))
	return b.From + int64(q)
}

// Of returns the bucket of a time within the range.
func (b Buckets) Of(ns int64) int {
	return sort.Search(b.N, func(i int) bool { return b.Start(i+1) > ns })
}

// Density says how a group's writes are spread over a range of time.
type Density struct {
	Writes    []uint64         // of each bucket, kept or not
	Points    []uint64         // of each bucket, that can be opened
	Estimated bool             // some segment's writes were taken to be evenly spread
	Singles   []timeline.Point // all points of the range, oldest first, if they are few
}

// Density counts writes and points. LSNs count the writes, so a bucket costs one binary
// search however many segments lie in it. Heads are read at the ends of the range, and
// throughout a short one; where one cannot be read, the count is an estimate.
func (l *Listing) Density(ctx context.Context, b Buckets) Density {
	ctx, cancel := context.WithTimeout(ctx, headPatience)
	defer cancel()
	c := l.census(ctx)
	first, last := c.before(b.From), c.before(b.To)
	d := Density{Writes: make([]uint64, b.N), Points: make([]uint64, b.N)}
	if l.pointsBefore(b.To, last)-l.pointsBefore(b.From, first) <= maxSingles {
		d.Singles = c.singles(b, first, last)
	}
	c.read = c.segments(first, last) <= exactSegments
	lsn, points := first, l.pointsBefore(b.From, first)
	for i := range b.N {
		end := b.Start(i + 1)
		next := max(lsn, c.before(end))
		d.Writes[i], d.Points[i] = uint64(next-lsn), l.pointsBefore(end, next)-points
		lsn, points = next, points+d.Points[i]
	}
	d.Estimated = c.estimated
	return d
}

// Span returns the times of the oldest and the newest point, 0 if there is none.
func (l *Listing) Span(ctx context.Context) (earliest, latest int64) {
	if len(l.runs) == 0 {
		return 0, 0
	}
	ctx, cancel := context.WithTimeout(ctx, headPatience)
	defer cancel()
	c := l.census(ctx)
	if r := l.runs[len(l.runs)-1]; r.kept != nil {
		earliest = r.kept[0].Time
	} else {
		earliest = c.timeOf(redoubt.Position{Epoch: r.epoch, LSN: r.from})
	}
	r := l.runs[0]
	if r.kept != nil {
		return earliest, r.kept[len(r.kept)-1].Time
	}
	return earliest, c.timeOf(redoubt.Position{Epoch: r.epoch, LSN: r.to})
}

// pointsBefore counts the points before the time ns, of which lsn is the last write.
func (l *Listing) pointsBefore(ns int64, lsn redoubt.LSN) (n uint64) {
	for _, r := range l.runs {
		if r.kept != nil {
			n += uint64(keptBefore(r.kept, ns))
		} else if lsn >= r.from {
			n += uint64(min(lsn, r.to) - r.from + 1)
		}
	}
	return n
}

func keptBefore(kept []timeline.Kept, ns int64) int {
	return sort.Search(len(kept), func(i int) bool { return kept[i].Time >= ns })
}

// census converts between times and LSNs on the history that leads to the present. Unlike
// times it never fails: a picture of the past is needed most when shards are missing.
type census struct {
	*Listing
	ctx       context.Context
	path      []redoubt.Stretch
	heads     map[redoubt.Position]*ship.Delta // by the first write; nil: unreadable
	read      bool                             // further heads may be read
	estimated bool
}

func (l *Listing) census(ctx context.Context) *census {
	return &census{Listing: l, ctx: ctx, path: l.g.Lineage.Path(l.g.Committed), heads: map[redoubt.Position]*ship.Delta{}, read: true}
}

// head returns that of a segment, or nil: then the caller estimates.
func (c *census) head(sg *catalog.Segment) *ship.Delta {
	key := redoubt.Position{Epoch: sg.Epoch, LSN: sg.First}
	d, known := c.heads[key]
	if !known && c.read && !sg.Gone() {
		d, _ = c.h.o.Shards.Head(c.ctx, shards.SeriesOf(&c.g, sg.Epoch), sg) // the group's health tells of what is unreadable
		c.heads[key] = d
	}
	c.estimated = c.estimated || d == nil
	return d
}

// before returns the last write whose time is less than ns, 0 if there is none.
func (c *census) before(ns int64) redoubt.LSN {
	for _, st := range c.path {
		if sg, ok := c.h.o.Catalog.FindTime(c.g.ID, st.Epoch, ns-1); ok && st.To > st.From {
			if sg.First >= st.To || sg.LastTime < ns {
				return min(sg.Last, st.To)
			}
			return min(c.within(&sg, ns), st.To)
		}
	}
	return 0
}

// within is before for a time between the first write of a segment and its last.
func (c *census) within(sg *catalog.Segment, ns int64) redoubt.LSN {
	d := c.head(sg)
	if d == nil {
		return sg.First + redoubt.LSN(float64(sg.Last-sg.First)*float64(ns-1-sg.FirstTime)/float64(sg.LastTime-sg.FirstTime))
	}
	i := sort.Search(len(d.Entries), func(i int) bool { return TimeIn(sg, d, d.Entries[i].Time) >= ns })
	if i == len(d.Entries) {
		return max(sg.Last-1, sg.First)
	}
	return max(d.Entries[i].LSN-1, sg.First)
}

func (c *census) timeOf(p redoubt.Position) int64 {
	sg, _ := c.h.o.Catalog.FindSegment(c.g.ID, p.Epoch, p.LSN)
	switch {
	case p.LSN >= sg.Last:
		return sg.LastTime
	case p.LSN == sg.First:
		return sg.FirstTime
	}
	d := c.head(&sg)
	if d == nil {
		return roughTime(&sg, p.LSN)
	}
	if i := sort.Search(len(d.Entries), func(i int) bool { return d.Entries[i].LSN > p.LSN }); i > 0 {
		return TimeIn(&sg, d, d.Entries[i-1].Time)
	}
	return sg.FirstTime
}

// roughTime is the time of a write if those of its segment are evenly spread.
func roughTime(sg *catalog.Segment, lsn redoubt.LSN) int64 {
	return sg.FirstTime + int64(float64(sg.LastTime-sg.FirstTime)*float64(lsn-sg.First)/float64(sg.Last-sg.First))
}

// segments counts those that hold the writes (after, upTo].
func (c *census) segments(after, upTo redoubt.LSN) (n uint64) {
	for _, st := range c.path {
		if from, to := max(after, st.From)+1, min(upTo, st.To); from <= to {
			a, _ := c.h.o.Catalog.FindSegment(c.g.ID, st.Epoch, from)
			b, _ := c.h.o.Catalog.FindSegment(c.g.ID, st.Epoch, to)
			n += b.Ordinal - a.Ordinal + 1
		}
	}
	return n
}

// singles lists the points of the range, which holds the writes (after, upTo].
func (c *census) singles(b Buckets, after, upTo redoubt.LSN) (out []timeline.Point) {
	for _, r := range slices.Backward(c.runs) {
		for _, k := range r.kept[keptBefore(r.kept, b.From):keptBefore(r.kept, b.To)] {
			out = append(out, timeline.Point{Position: redoubt.Position{Epoch: r.epoch, LSN: k.LSN}, Time: k.Time})
		}
		for p := (redoubt.Position{Epoch: r.epoch, LSN: max(after+1, r.from)}); p.LSN <= min(upTo, r.to); p.LSN++ {
			out = append(out, timeline.Point{Position: p, Time: c.timeOf(p)})
		}
	}
	return out
}
