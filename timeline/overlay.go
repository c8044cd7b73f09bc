package timeline

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt"
)

// After an external snapshot, a virtual machine writes to an overlay file and no longer to its
// protected disk. The merge later copies the overlay to the disk in the order of offsets, not in
// the order in which the guest wrote. From the snapshot to the end of the merge, a point can
// therefore hold a state that the guest never had.
//
// The machine's host records such a span with two bookmarks, whose names say which writes they
// refer to. Bookmarks travel in the order of writes, so the record survives restarts, arrives
// through relays and after an outage together with the points that it describes, and is stored in
// the same way by nodes of every version. The host notices an overlay only after it was made, so a
// mark always refers to writes before it. Repeating a mark changes nothing.

// overlayPrefix begins the name of every OverlayMark.
const overlayPrefix = "redoubt-overlay-"

// OverlayMark says that the points with After < LSN < Until, on the history that leads to the
// mark, may be inconsistent. If Until is 0, the span lasts until the next mark of the same epoch
// that has an Until, or else to the end of that epoch.
type OverlayMark struct{ After, Until redoubt.LSN }

// Name returns the name of the bookmark that records m.
func (m OverlayMark) Name() string {
	if m.Until == 0 {
		return overlayPrefix + m.After.String()
	}
	return overlayPrefix + m.After.String() + "-" + m.Until.String()
}

// ParseOverlayMark is the reverse of Name. It returns false for the name of any other bookmark.
func ParseOverlayMark(name string) (m OverlayMark, ok bool) {
	numbers, ok := strings.CutPrefix(name, overlayPrefix)
	if !ok {
		return m, false
	}
	after, until, closed := strings.Cut(numbers, "-")
	var err error
	if m.After, err = redoubt.ParseLSN(after); err == nil && closed {
		m.Until, err = redoubt.ParseLSN(until)
	}
	return m, err == nil && m.Name() == name && (!closed || m.After < m.Until)
}

// OverlaySpan is a range of points that may be inconsistent: the union of marks that overlap.
type OverlaySpan struct {
	OverlayMark
	Epoch redoubt.Epoch // of its marks; it may begin in an earlier one
	Marks []Point       // the bookmarks that record it, oldest first
}

// OverlaySpans returns the spans of all branches, oldest first.
func (t *Timeline) OverlaySpans() (out []OverlaySpan) {
	for i := range t.Bookmarks {
		b := &t.Bookmarks[i]
		m, ok := ParseOverlayMark(b.Name)
		if !ok || !b.Set.IsZero() || m.After >= b.Position.LSN || m.Until > b.Position.LSN {
			continue
		}
		s := OverlaySpan{OverlayMark: m, Epoch: b.Position.Epoch, Marks: []Point{{b.Position, b.Time}}}
		for len(out) > 0 && out[len(out)-1].reaches(s) {
			last := out[len(out)-1]
			if s.Until != 0 {
				s.Until = max(s.Until, last.Until)
			}
			s.After, s.Marks = min(s.After, last.After), append(last.Marks, s.Marks...)
			out = out[:len(out)-1]
		}
		out = append(out, s)
	}
	return out
}

// reaches reports whether no consistent point lies between s and the later span next.
func (s OverlaySpan) reaches(next OverlaySpan) bool {
	return s.Epoch == next.Epoch && (s.Until == 0 || next.After < s.Until)
}

// last returns the highest LSN that s can hold.
func (s OverlaySpan) last() redoubt.LSN {
	if s.Until == 0 {
		return math.MaxUint64
	}
	return s.Until - 1
}

// parts returns the stored writes of s by epoch, newest first.
func (t *Timeline) parts(s OverlaySpan) (out []redoubt.Stretch) {
	_, head, _ := t.epoch(s.Epoch)
	for _, st := range t.Lineage.Path(redoubt.Position{Epoch: s.Epoch, LSN: head}) {
		if st.From, st.To = max(st.From, s.After), min(st.To, s.last()); st.From < st.To {
			out = append(out, st)
		}
	}
	return out
}

// Overlaps reports whether any write of the stretch lies in s.
func (t *Timeline) Overlaps(s OverlaySpan, st redoubt.Stretch) bool {
	if st.To <= s.After || st.From >= s.last() {
		return false
	}
	return slices.ContainsFunc(t.parts(s), func(part redoubt.Stretch) bool {
		return part.Epoch == st.Epoch && max(part.From, st.From) < min(part.To, st.To)
	})
}

// spanAt returns the one of spans that holds p, a position on which something was written.
func (t *Timeline) spanAt(spans []OverlaySpan, p redoubt.Position) (OverlaySpan, bool) {
	for _, s := range spans {
		if t.Overlaps(s, redoubt.Stretch{Epoch: p.Epoch, From: p.LSN - 1, To: p.LSN}) {
			return s, true
		}
	}
	return OverlaySpan{}, false
}

// OverlaySpansOn returns the spans in which the path has a recovery point, newest first.
func (t *Timeline) OverlaySpansOn(path []redoubt.Stretch) (out []OverlaySpan) {
	for _, s := range slices.Backward(t.OverlaySpans()) {
		if slices.ContainsFunc(t.parts(s), func(part redoubt.Stretch) bool { return t.hasPointOn(path, part) }) {
			out = append(out, s)
		}
	}
	return out
}

func (t *Timeline) hasPointOn(path []redoubt.Stretch, part redoubt.Stretch) bool {
	for _, st := range path {
		if st.Epoch == part.Epoch {
			p, ok := t.upTo(part, min(part.To, st.To))
			return ok && p.LSN >= t.Baseline
		}
	}
	return false
}

// Around returns the nearest consistent points before and after s, which is one of spans. A point
// is zero if there is none, and its time is 0 if that cannot be read.
func (t *Timeline) Around(spans []OverlaySpan, s OverlaySpan, w Times) (before, after Point) {
	timed := func(p redoubt.Position) Point {
		if p.IsZero() {
			return Point{}
		}
		at, _ := t.TimeOf(p, w) // the position is useful without it
		return Point{Position: p, Time: at}
	}
	return timed(t.consistentBefore(spans, s)), timed(t.consistentAfter(spans, s))
}

func (t *Timeline) consistentBefore(spans []OverlaySpan, s OverlaySpan) redoubt.Position {
	_, head, _ := t.epoch(s.Epoch)
	limit := s.After
	for _, st := range t.Lineage.Path(redoubt.Position{Epoch: s.Epoch, LSN: head}) {
		for {
			p, ok := t.upTo(st, min(limit, st.To))
			if !ok || p.LSN < t.Baseline {
				break
			}
			other, in := t.spanAt(spans, p)
			if !in {
				return p
			}
			limit = other.After
		}
	}
	return redoubt.Position{}
}

func (t *Timeline) consistentAfter(spans []OverlaySpan, s OverlaySpan) redoubt.Position {
	fork, head, _ := t.epoch(s.Epoch)
	track := t.Tracks.Of(s.Epoch)
	for from := s.Until; from != 0; {
		p := redoubt.Position{Epoch: s.Epoch, LSN: track.Next(max(from, fork.At+1, t.Baseline))}
		if p.LSN > head {
			break
		}
		if gap, in := t.Hidden(p); in {
			from = gap.Whole
		} else if other, in := t.spanAt(spans, p); in {
			from = other.Until
		} else {
			return p
		}
	}
	return redoubt.Position{}
}

// Inconsistency returns an error if the recovery point p may hold a state that the guest never
// had. Its hint names the nearest consistent points. The caller decides whether to refuse the
// point or to warn.
func (t *Timeline) Inconsistency(p redoubt.Position, w Times) error {
	spans := t.OverlaySpans()
	s, in := t.spanAt(spans, Written(t.Lineage, p))
	if !in {
		return nil
	}
	before, after := t.Around(spans, s, w)
	var near []string
	for _, q := range []Point{before, after} {
		if q.Time != 0 {
			near = append(near, fmt.Sprintf("%s (%s)", q.Position, time.Unix(0, q.Time).UTC().Format(time.RFC3339)))
		} else if !q.Position.IsZero() {
			near = append(near, q.Position.String())
		}
	}
	hint := "run `redoubt points " + string(t.Group) + "` to see which recovery points may be inconsistent"
	switch len(near) {
	case 1:
		hint = "the nearest consistent point is " + near[0]
	case 2:
		hint = "the nearest consistent points are " + near[0] + " and " + near[1]
	}
	const why = "the recovery point may hold a state that the guest never had, because an external snapshot was in use or being merged"
	return &redoubt.Error{Op: "guarantee the consistency of recovery point " + p.String() + " of group", Object: string(t.Group), Err: redoubt.NewRemoteError(why, redoubt.ErrState), Hint: hint}
}

// keepOverlayMarks adds to keep the marks of every span in which a point stays. The catalog
// forgets a bookmark together with its point, and the span would then look consistent. The closing
// mark is also a consistent point next to the one that the policy happens to keep.
func (t *Timeline) keepOverlayMarks(keep map[redoubt.Epoch][]Staying, dense int64, w Times, u unsettled) error {
	var marks []Point
	for _, s := range t.OverlaySpans() {
		stays, err := t.anyStays(t.parts(s), keep, dense, w, u)
		if err != nil {
			return err
		}
		if stays {
			marks = append(marks, s.Marks...)
		}
	}
	for _, m := range marks {
		e := m.Position.Epoch
		kept := slices.ContainsFunc(keep[e], func(k Staying) bool { return k.Position == m.Position })
		if !kept && m.Time < dense && t.Check(m.Position) == nil {
			keep[e] = append(keep[e], Staying{Point: m, Reasons: []string{"start or end of a VM's external snapshot"}})
		}
	}
	return nil
}

// anyStays reports whether a point of the parts is settled, in keep, or too young to be pruned.
func (t *Timeline) anyStays(parts []redoubt.Stretch, keep map[redoubt.Epoch][]Staying, dense int64, w Times, u unsettled) (bool, error) {
	for _, st := range parts {
		if u.anySettled(t, st) || slices.ContainsFunc(keep[st.Epoch], func(k Staying) bool { return k.Position.LSN > st.From && k.Position.LSN <= st.To }) {
			return true, nil
		}
		if p, ok := t.upTo(st, st.To); ok {
			if at, err := t.TimeOf(p, w); err != nil || at >= dense {
				return true, err
			}
		}
	}
	return false, nil
}
