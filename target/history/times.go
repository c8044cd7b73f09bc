package history

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sort"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/ship"
	"github.com/redoubt-dr/redoubt/target/shards"
	"github.com/redoubt-dr/redoubt/timeline"
)

// Haste says how much slower the catalog's times go while they are ahead of the
// writer's: by one part in so many.
const Haste = 8

// TimeIn returns the time, as the catalog counts it, of a write of the segment
// that has the time own by its writer's clock. d is the segment's delta.
func TimeIn(sg *catalog.Segment, d *ship.Delta, own int64) int64 {
	if own >= d.LastTime { // also if the catalog's times are ahead of the writer's
		return sg.LastTime
	}
	ahead := max(0, d.LastTime-sg.LastTime)
	return min(max(own-ahead, sg.FirstTime), sg.LastTime)
}

// times finds a group's writes by their time. The catalog knows the times of the
// ends of segments; for what lies within one its head is read.
type times struct {
	h   *History
	ctx context.Context
	g   *catalog.Group
}

// Times finds the writes of the group by their time, while ctx goes on.
func (h *History) Times(ctx context.Context, g *catalog.Group) timeline.Times {
	return &times{h: h, ctx: ctx, g: g}
}

// LastWrite counts an LSN without an entry, which changed nothing, with the one
// before it. It reads a head at most.
func (w *times) LastWrite(e redoubt.Epoch, limit redoubt.LSN, ns int64) (lsn redoubt.LSN, at int64, ok bool, err error) {
	c := w.h.o.Catalog
	sg, ok := c.FindTime(w.g.ID, e, ns)
	if ok && sg.First > limit {
		sg, ok = c.FindSegment(w.g.ID, e, limit)
	}
	if !ok {
		return 0, 0, false, nil
	}
	if sg.LastTime <= ns && sg.Last <= limit {
		return sg.Last, sg.LastTime, true, nil
	}
	if sg.First == sg.Last { // its write has LastTime; FirstTime is earlier after a clock was set back
		return w.before(&sg)
	}
	lsn, at = sg.First, sg.FirstTime
	if sg.Gone() {
		return lsn, at, true, nil
	}
	d, err := w.h.o.Shards.Head(w.ctx, shards.SeriesOf(w.g, e), &sg)
	if errors.Is(err, shards.ErrHeadLost) { // The times within it are lost too.
		return lsn, at, true, nil
	} else if err != nil {
		return 0, 0, false, err
	}
	for i := range d.Entries {
		n := &d.Entries[i]
		t := TimeIn(&sg, d, n.Time)
		if t > ns && n.LSN == sg.First {
			return w.before(&sg)
		}
		if t > ns || n.LSN > limit {
			return max(min(n.LSN-1, limit), sg.First), at, true, nil
		}
		lsn, at = n.LSN, t
	}
	if sg.Last > limit {
		lsn = limit
	}
	return lsn, at, true, nil
}

// before returns the write of the same epoch that precedes the segment.
func (w *times) before(sg *catalog.Segment) (lsn redoubt.LSN, at int64, ok bool, err error) {
	previous, ok := w.h.o.Catalog.FindSegment(w.g.ID, sg.Epoch, sg.First-1)
	return previous.Last, previous.LastTime, ok, nil
}

// liftedMost bounds the ranges that are looked into for one question.
const liftedMost = 256

// SetBack looks where the catalog's times were lifted above those of the writer.
func (w *times) SetBack(st redoubt.Stretch, ns int64) (redoubt.LSN, error) {
	c := w.h.o.Catalog
	from, ok := c.FindSegment(w.g.ID, st.Epoch, st.From+1)
	to, ok2 := c.FindSegment(w.g.ID, st.Epoch, st.To)
	if !ok || !ok2 {
		return 0, nil
	}
	runs := c.Touching(w.g.ID, st.Epoch)
	runs = slices.DeleteFunc(runs, func(r catalog.Work) bool { return r.To <= from.Ordinal || r.From > to.Ordinal })
	if len(runs) > liftedMost { // of a busy group, by an earlier version: the long ones are those of a clock
		slices.SortFunc(runs, func(a, b catalog.Work) int { return cmp.Compare(b.To-b.From, a.To-a.From) })
		runs = runs[:liftedMost]
		slices.SortFunc(runs, func(a, b catalog.Work) int { return cmp.Compare(a.From, b.From) })
	}
	for _, r := range slices.Backward(runs) {
		lsn, err := w.own(catalog.Work{Epoch: r.Epoch, From: max(r.From, from.Ordinal), To: min(r.To, to.Ordinal+1)}, ns)
		if err != nil || lsn != 0 {
			return min(lsn, st.To), err
		}
	}
	r := c.Retention(w.g.ID)
	track := r.Track(st.Epoch)
	for _, last := range slices.Backward(c.LastCompactedWrites(w.g.ID, st)) {
		if i, kept := track.Find(last.LSN); kept && last.Time <= ns && ns < track.Points[i].Time {
			return last.LSN, nil
		}
	}
	return 0, nil
}

// own returns the last LSN of the segments whose time, by the writer's clock, is
// not later than ns; 0 if there is none. It reads heads, as many as a binary
// search asks for.
func (w *times) own(r catalog.Work, ns int64) (redoubt.LSN, error) {
	c := w.h.o.Catalog
	var failed error
	head := func(i uint64) (*catalog.Segment, *ship.Delta) {
		i = c.FirstLeft(w.g.ID, w.g.UUID, r.Epoch, i, r.To)
		sgs := c.Segments(w.g.ID, r.Epoch, i, 1)
		if i == r.To || len(sgs) == 0 || failed != nil {
			return nil, nil
		}
		d, err := w.h.o.Shards.Head(w.ctx, shards.SeriesOf(w.g, r.Epoch), &sgs[0])
		failed = err
		return &sgs[0], d
	}
	n := sort.Search(int(r.To-r.From), func(i int) bool {
		_, d := head(r.From + uint64(i))
		return d == nil || d.FirstTime > ns
	})
	if n == 0 || failed != nil {
		return 0, failed
	}
	sg, d := head(r.From + uint64(n-1))
	if d == nil {
		return 0, failed
	}
	for i := range d.Entries {
		if e := &d.Entries[i]; e.Time > ns {
			return max(e.LSN-1, sg.First), nil
		}
	}
	return sg.Last, nil
}
