package timeline

import (
	"sort"

	"github.com/redoubt-dr/redoubt"
)

// Point is a recovery point.
type Point struct {
	Position redoubt.Position
	Time     int64 // of its write, Unix nanoseconds
}

// Times finds writes by their time. Within a segment only the stored data tells
// it, so the package that reads the segments provides it.
type Times interface {
	// LastWrite returns the last write of the epoch, up to limit, whose time is not
	// later than ns, and that time. ok is false if there is none.
	LastWrite(e redoubt.Epoch, limit redoubt.LSN, ns int64) (lsn redoubt.LSN, at int64, ok bool, err error)
	// SetBack returns the last write of the stretch that is not later than ns by its
	// writer's clock, which had been set back, although the catalog counts it as
	// later; 0 if there is none.
	SetBack(st redoubt.Stretch, ns int64) (redoubt.LSN, error)
}

// Line is the points of one line of history by their time, which never falls:
// below the horizons they are known, above, Times finds them.
type Line struct {
	t     *Timeline
	parts []redoubt.Stretch // newest first
	w     Times
}

// Line returns the points of the parts, which go back in time.
func (t *Timeline) Line(parts []redoubt.Stretch, w Times) *Line {
	return &Line{t: t, parts: parts, w: w}
}

// Before returns the last point whose time is less than ns.
func (l *Line) Before(ns int64) (Point, bool, error) {
	for _, st := range l.parts {
		if st.To == st.From {
			continue
		}
		p, ok, err := l.within(st, ns)
		if ok || err != nil {
			return p, ok, err
		}
	}
	return Point{}, false, nil
}

// within is Before for the points with From < LSN <= To.
func (l *Line) within(st redoubt.Stretch, ns int64) (Point, bool, error) {
	track := l.t.Tracks.Of(st.Epoch)
	low := max(st.From+1, l.t.Baseline)
	if from := max(low, track.Horizon); from <= st.To {
		p, ok, err := l.above(st.Epoch, from, st.To, ns)
		if ok || err != nil {
			return p, ok, err
		}
	}
	ps := track.Points
	i := sort.Search(len(ps), func(i int) bool { return ps[i].Time >= ns || ps[i].LSN > st.To })
	if i == 0 || ps[i-1].LSN < low {
		return Point{}, false, nil
	}
	return Point{Position: redoubt.Position{Epoch: st.Epoch, LSN: ps[i-1].LSN}, Time: ps[i-1].Time}, true, nil
}

// above returns the last write of the epoch in [from, to], all above the horizon,
// whose time is less than ns and which no gap hides.
func (l *Line) above(e redoubt.Epoch, from, to redoubt.LSN, ns int64) (Point, bool, error) {
	for to >= from {
		lsn, at, ok, err := l.w.LastWrite(e, to, ns-1)
		if err != nil || !ok || lsn < from {
			return Point{}, false, err
		}
		p := redoubt.Position{Epoch: e, LSN: lsn}
		gap, in := l.t.Hidden(p)
		if !in {
			return Point{Position: p, Time: at}, true, nil
		}
		to = gap.After
	}
	return Point{}, false, nil
}

// setBack returns the last point behind p whose time, by its writer's clock, is not
// later than ns: that clock was set back before it was written.
func (l *Line) setBack(p redoubt.Position, ns int64) (redoubt.Position, bool, error) {
	for _, st := range l.parts {
		if st.To == st.From || st.Epoch < p.Epoch {
			continue
		}
		if st.Epoch == p.Epoch {
			st.From = p.LSN
		}
		st.From = max(st.From, l.t.Baseline-1)
		lsn, err := l.w.SetBack(st, ns)
		if err != nil {
			return redoubt.Position{}, false, err
		}
		if q, ok := l.t.upTo(st, lsn); ok {
			return q, true, nil
		}
	}
	return redoubt.Position{}, false, nil
}

// Newest returns the last point of a stretch, if it has one.
func (t *Timeline) Newest(st redoubt.Stretch) (redoubt.Position, bool) { return t.upTo(st, st.To) }

// upTo returns the last point of the stretch up to lsn.
func (t *Timeline) upTo(st redoubt.Stretch, lsn redoubt.LSN) (redoubt.Position, bool) {
	lsn = visible(t.Hidden, []redoubt.Stretch{{Epoch: st.Epoch, From: st.From, To: lsn}}).LSN
	if track := t.Tracks.Of(st.Epoch); lsn > st.From && lsn < track.Horizon {
		i := sort.Search(len(track.Points), func(i int) bool { return track.Points[i].LSN > lsn })
		if i == 0 {
			return redoubt.Position{}, false
		}
		lsn = track.Points[i-1].LSN
	}
	return redoubt.Position{Epoch: st.Epoch, LSN: lsn}, lsn > st.From
}
