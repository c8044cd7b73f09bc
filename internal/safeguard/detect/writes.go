package detect

import (
	"context"
	"fmt"
	"slices"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/ship"
	"github.com/redoubt-dr/redoubt/target/shards"
	"github.com/redoubt-dr/redoubt/timeline"
)

// A window ends with the first recovery point after maxSegments segments or maxWindow stored bytes.
// If it still has more segments than that, or more separate writes than maxRuns, an even share is examined.
const (
	maxWindow   = maxSamples * minBytesLimit
	maxSegments = 4096
	maxRuns     = 1 << 16
)

// windowEnd returns the point up to which the next window reaches, so that a backlog is sampled as
// densely as current writes.
func (w *Watcher) windowEnd(g *catalog.Group, past *timeline.Timeline, t *track, newest redoubt.Position) redoubt.Position {
	room := maxWindow >> (2 * t.timeouts)
	for _, st := range stretchesAfter(g, t.Examined, newest) {
		if _, compacted := w.catalog.Compacted(g.ID, st.Epoch); compacted > st.From { // The sizes are no longer known.
			return pointFrom(g, past, st.From+1, newest)
		}
		for sg, ok := w.catalog.FindSegment(g.ID, st.Epoch, st.From+1); ok && sg.Last < st.To; sg, ok = w.catalog.FindSegment(g.ID, st.Epoch, sg.Last+1) {
			if room -= max(int(sg.Size), maxWindow/maxSegments); room <= 0 {
				return pointFrom(g, past, sg.Last, newest)
			}
		}
	}
	return newest
}

// pointFrom returns the first recovery point at or after an LSN on the history of the point newest.
func pointFrom(g *catalog.Group, past *timeline.Timeline, from redoubt.LSN, newest redoubt.Position) redoubt.Position {
	for _, st := range stretchesAfter(g, redoubt.Position{LSN: from - 1}, newest) {
		kept := past.Tracks.Of(st.Epoch)
		p := redoubt.Position{Epoch: st.Epoch, LSN: kept.Next(st.From + 1)}
		if gap, hidden := past.Hidden(p); hidden {
			p.LSN = gap.Whole
		}
		if p.LSN <= st.To && past.Check(p) == nil {
			return p
		}
	}
	return newest
}

// examine estimates the evidence in the stretches, which lead from the point old to the point now.
func (w *Watcher) examine(ctx context.Context, g *catalog.Group, t *track, old, now redoubt.Position, stretches []redoubt.Stretch, samples int) (estimate, error) {
	runs, err := w.written(ctx, g, stretches)
	if err != nil {
		return estimate{}, err
	}
	// A disk that is being added or has grown has no earlier content to compare with.
	sizes := map[redoubt.DiskID]uint64{}
	before := w.catalog.DisksAt(g.ID, old)
	for _, d := range w.catalog.DisksAt(g.ID, now) {
		if i := slices.IndexFunc(before, func(b redoubt.Disk) bool { return b.ID == d.ID }); i >= 0 {
			sizes[d.ID] = min(d.Size, before[i].Size)
		}
	}
	runs = mergeRuns(slices.DeleteFunc(runs, func(r run) bool { return !r.Within(sizes[r.disk]) }))
	if len(runs) == 0 {
		return estimate{}, nil
	}
	ctx, cancel := context.WithCancel(ctx) // closes the views
	defer cancel()
	open := func(p redoubt.Position) reader {
		return &lazyView{open: func() (reader, error) {
			v, err := w.o.Store.View(ctx, g.ID, p)
			if err != nil {
				return nil, err
			}
			context.AfterFunc(ctx, func() { _ = v.Close() })
			return v, nil
		}}
	}
	w.window.old, w.window.now, w.window.runs, w.window.unfinishedArchive = open(old), open(now), runs, false
	defer func() { w.window.old, w.window.now, w.window.runs = nil, nil, nil }()
	// However many groups share the samples, an attack of the size of the limit should get one.
	samples = max(samples, min(int(totalLength(runs)/minBytesLimit), roundSamples>>(2*t.timeouts)))
	w.window.timeouts = t.timeouts
	return w.window.examine(samples, t.unusual(w.o.Now()))
}

// lazyView opens its point for the first read, because most small windows need none.
type lazyView struct {
	open func() (reader, error)
	view reader
}

func (l *lazyView) ReadThrough(d redoubt.DiskID, p []byte, off uint64) (err error) {
	if l.view == nil {
		if l.view, err = l.open(); err != nil {
			return err
		}
	}
	return l.view.ReadThrough(d, p, off)
}

// written lists the writes of the stretches that carry data, as far as pruning has left them.
func (w *Watcher) written(ctx context.Context, g *catalog.Group, stretches []redoubt.Stretch) (runs []run, _ error) {
	oneIn := 1
	skip := func(run) bool { return w.window.rand.IntN(2) == 0 }
	add := func(d redoubt.DiskID, x redoubt.Extent) {
		switch n := len(runs); {
		case n > 0 && runs[n-1].disk == d && runs[n-1].End() == x.Off:
			runs[n-1].Len += x.Len
		case n >= maxRuns:
			runs, oneIn = slices.DeleteFunc(runs, skip), 2*oneIn
		case oneIn == 1 || w.window.rand.IntN(oneIn) == 0:
			runs = append(runs, run{disk: d, Extent: x})
		}
	}
	for _, st := range stretches {
		first, ok1 := w.catalog.FindSegment(g.ID, st.Epoch, st.From+1)
		last, ok2 := w.catalog.FindSegment(g.ID, st.Epoch, st.To)
		if !ok1 || !ok2 {
			return nil, fmt.Errorf("the catalog lacks segments of epoch %d: %w", st.Epoch, redoubt.ErrNotFound)
		}
		step := (last.Ordinal-first.Ordinal)/maxSegments + 1
		for ordinal := first.Ordinal; ordinal <= last.Ordinal; ordinal += step {
			entries, err := w.o.Store.Entries(ctx, shards.SeriesOf(g, st.Epoch), ordinal)
			if err != nil {
				return nil, err
			}
			for _, e := range entries {
				if !e.Zero && st.From < e.LSN && e.LSN <= st.To {
					add(e.Disk, e.Extent)
				}
			}
		}
		if err := w.o.Store.History().CompactedWrites(ctx, g, st, func(e *ship.Entry) {
			if e.HasData() {
				add(e.Disk, e.Extent)
			}
		}); err != nil {
			return nil, err
		}
	}
	return runs, nil
}

// lastShared returns the last write on the history of p that the current epoch contains, if any.
func lastShared(l redoubt.Lineage, p redoubt.Position) redoubt.Position {
	for _, st := range l.Path(p) {
		if at, _ := l.ForkFrom(st.Epoch); at > st.From {
			return redoubt.Position{Epoch: st.Epoch, LSN: min(at, st.To)}
		}
	}
	return redoubt.Position{}
}

// stretchesAfter returns the writes that follow old on the history of now, oldest first.
func stretchesAfter(g *catalog.Group, old, now redoubt.Position) (out []redoubt.Stretch) {
	for _, st := range slices.Backward(g.Lineage.Path(now)) {
		if st.From = max(st.From, old.LSN); st.To > st.From {
			out = append(out, st)
		}
	}
	return out
}
