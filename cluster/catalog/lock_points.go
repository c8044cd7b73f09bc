package catalog

import (
	"math"
	"slices"
	"sort"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/timeline"
)

// pointPicker chooses the points of one group that its lock keeps.
type pointPicker struct {
	s      *state
	g      *Group
	line   *timeline.Line
	newest redoubt.Position // zero if the group has no point
}

func (s *state) pointPicker(g *Group) *pointPicker {
	past, path := s.timeline(g), g.Lineage.Path(g.Committed)
	k := &pointPicker{s: s, g: g, line: past.Line(path, segmentEnds{s, g.ID})}
	if k.newest = past.Visible(g.Committed); !k.isPoint(k.newest) {
		p, _ := k.before(math.MaxInt64)
		k.newest = p.Position
	}
	return k
}

func (k *pointPicker) isPoint(p redoubt.Position) bool { return k.s.checkPoint("", k.g, p) == nil }

// before returns the last point that is known to be older than the Unix time ns.
func (k *pointPicker) before(ns int64) (timeline.Point, bool) {
	if p, ok, _ := k.line.Before(ns); ok && k.isPoint(p.Position) { // segmentEnds cannot fail
		return p, true
	}
	return timeline.Point{}, false
}

// startOfStep rounds a Unix time down as a retention policy does.
func startOfStep(ns int64, step time.Duration) int64 { return ns - ns%int64(step) }

// add locks the tier's point for the current step, if that is due. The point is the newest one if
// final is set, or if the point that the policy prefers was not stored during this step.
func (k *pointPicker) add(t *timeline.LockTier, now time.Duration, final bool) {
	if t.Step == 0 {
		for _, b := range k.bookmarksAfter(t.Seen) {
			if len(t.Points) < MaxLockedBookmarks && isNew(t, b.Position) && k.isPoint(b.Position) {
				t.Points = append(t.Points, timeline.LockedPoint{Position: b.Position, At: now})
			}
		}
		t.Seen = k.g.Committed
		return
	}
	if n := len(t.Points); !isNew(t, k.newest) || n > 0 && !final && t.Points[n-1].At/t.Step >= now/t.Step {
		return
	}
	p, _ := k.before(startOfStep(k.g.CommittedTime, t.Step))
	if final || !isNew(t, p.Position) || p.Position.Compare(t.Seen) < 0 {
		p.Position = k.newest
	}
	t.Points, t.Seen = append(t.Points, timeline.LockedPoint{Position: p.Position, At: now}), k.newest
}

// isNew reports whether p comes after all points of the tier.
func isNew(t *timeline.LockTier, p redoubt.Position) bool {
	return !p.IsZero() && (len(t.Points) == 0 || p.Compare(t.Points[len(t.Points)-1].Position) > 0)
}

// bookmarksAfter returns the bookmarks after p, up to the committed position.
func (k *pointPicker) bookmarksAfter(p redoubt.Position) []timeline.Bookmark {
	all := k.s.marks[k.g.ID]
	after := func(p redoubt.Position) int {
		return sort.Search(len(all), func(i int) bool { return all[i].Position.Compare(p) > 0 })
	}
	from := after(p)
	return all[from:max(from, after(k.g.Committed))]
}

// addHistory locks the points that the tier would have if it had always existed, as far as they
// are older than those that it has. Their ages come from their timestamps, this once.
func (k *pointPicker) addHistory(t *timeline.LockTier, now time.Duration) {
	var older []timeline.LockedPoint // newest first
	next := timeline.LockedPoint{Position: redoubt.Position{Epoch: math.MaxUint64}, At: now}
	if len(t.Points) > 0 {
		next = t.Points[0]
	}
	age := func(ns int64) time.Duration { return max(0, time.Duration(k.g.CommittedTime-ns)) }
	take := func(p redoubt.Position, ns int64) {
		if p.Compare(next.Position) < 0 && k.isPoint(p) {
			next = timeline.LockedPoint{Position: p, At: min(next.At, now-min(age(ns), t.For))}
			older = append(older, next)
		}
	}
	if t.Step == 0 {
		for _, b := range slices.Backward(k.bookmarksAfter(redoubt.Position{})) {
			if age(b.Time) < t.For && len(older)+len(t.Points) < MaxLockedBookmarks {
				take(b.Position, b.Time)
			}
		}
	} else {
		take(k.newest, k.g.CommittedTime)
		last := k.g.CommittedTime
		for range t.For/t.Step + 2 {
			p, ok := k.before(startOfStep(last, t.Step))
			if !ok || age(last) >= t.For {
				break
			}
			take(p.Position, p.Time)
			last = p.Time
		}
	}
	slices.Reverse(older)
	t.Points = append(older, t.Points...) // a copy, so PreviewLock never appends to the live array
}

// expire unlocks the points whose time is up.
func (l *Lock) expire(now time.Duration) {
	for i := range l.Tiers {
		t := &l.Tiers[i]
		for len(t.Points) > 0 {
			since := l.Active
			if t.Step == 0 {
				since = t.Points[0].At
			} else if len(t.Points) > 1 {
				since = t.Points[1].At
			}
			if now-since < t.For {
				break
			}
			t.Points = t.Points[1:]
		}
	}
}

// clone returns a copy whose tiers can be changed. It shares their points: a snapshot does not see
// points that are appended, or dropped from the front.
func (l *Lock) clone() *Lock {
	n := *l
	n.Tiers = slices.Clone(l.Tiers)
	return &n
}

// lockNewPoints brings the lock up to date with the group's writes.
func (s *state) lockNewPoints(l *Lock, g *Group, now time.Duration) {
	if !l.active(g) {
		return
	}
	k, final := s.pointPicker(g), g.State == StateUnprotected
	for i := range l.Tiers {
		k.add(&l.Tiers[i], now, final)
	}
	l.Active = max(l.Active, now)
	if final {
		l.Final = g.Committed
	}
}

// segmentEnds is a timeline.Times that knows only the last write of each segment.
type segmentEnds struct {
	s     *state
	group redoubt.GroupID
}

func (w segmentEnds) LastWrite(e redoubt.Epoch, limit redoubt.LSN, ns int64) (redoubt.LSN, int64, bool, error) {
	h := w.s.history(w.group, e)
	n := sort.Search(int(h.len()), func(i int) bool { r := h.at(uint64(i)); return r.last > limit || r.lastTime > ns })
	if n == 0 {
		return 0, 0, false, nil
	}
	r := h.at(uint64(n - 1))
	return r.last, r.lastTime, true, nil
}

func (segmentEnds) SetBack(redoubt.Stretch, int64) (redoubt.LSN, error) { return 0, nil }
