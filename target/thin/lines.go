package thin

import (
	"cmp"
	"math"
	"slices"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/timeline"
)

// lines holds the positions whose data compaction must keep: the kept points, every position from
// an epoch's horizon on, and the newest write. It is of one moment.
type lines struct {
	past   timeline.Timeline
	policy timeline.Policy
	now    int64
	sets   map[redoubt.Epoch]*pointSet
}

// trunk is the line of the newest write.
func (l *lines) trunk() redoubt.Epoch { return l.past.Committed.Epoch }

// onTrunk returns the last LSN of a line that lies on the trunk.
func (l *lines) onTrunk(line redoubt.Epoch) redoubt.LSN {
	return l.past.Lineage.Shared(l.past.Committed, line)
}

// pointSet is all of a group's points as one line sees them: each is the last LSN that it shares
// with the line. A point sees a write of the line unless it also sees the one that overwrote it.
type pointSet struct {
	lsns []redoubt.LSN // rising

	// The rest is only needed to write packs, so last calculates it.
	expiries func() []expiring
	points   []expiring // for each of lsns
	// latest is a binary tree over points, whose leaves begin at len(points). Each node holds the
	// index of the point below it that expires last.
	latest []int32
}

// expiring is a point with the time at which the policy will drop it. That is only a forecast.
type expiring struct {
	lsn redoubt.LSN
	at  int64
}

func (l *lines) of(line redoubt.Epoch) *pointSet {
	if s, ok := l.sets[line]; ok {
		return s
	}
	count := 2*len(l.past.Lineage) + 1
	for _, t := range l.past.Tracks {
		count += len(t.Points)
	}
	s := &pointSet{lsns: make([]redoubt.LSN, 0, count)}
	l.each(line, func(lsn redoubt.LSN, _ []timeline.Kept) { s.lsns = append(s.lsns, lsn) })
	slices.Sort(s.lsns)
	s.lsns = slices.Compact(s.lsns)
	s.expiries = func() []expiring {
		all := make([]expiring, 0, count)
		l.each(line, func(lsn redoubt.LSN, from []timeline.Kept) { all = append(all, expiring{lsn, l.expiry(from)}) })
		return all
	}
	if l.sets == nil {
		l.sets = map[redoubt.Epoch]*pointSet{}
	}
	l.sets[line] = s
	return s
}

// each calls fn for the positions as a line sees them. For a kept point, from is the rest of its track.
func (l *lines) each(line redoubt.Epoch, fn func(lsn redoubt.LSN, from []timeline.Kept)) {
	for i, f := range l.past.Lineage {
		head, track := l.past.Heads[i], l.past.Tracks.Of(f.Epoch)
		shared := l.past.Lineage.Shared(redoubt.Position{Epoch: f.Epoch, LSN: head}, line)
		for j := range track.Points {
			fn(min(track.Points[j].LSN, shared), track.Points[j:])
		}
		// Compacted writes lie below the horizon, so its two ends stand for all positions above it.
		if first := max(track.Horizon, f.At+1); first <= head {
			fn(min(first, shared), nil)
			fn(shared, nil)
		}
	}
	fn(l.onTrunk(line), nil)
}

// expiry forecasts when the first of an epoch's remaining points is dropped.
func (l *lines) expiry(ps []timeline.Kept) int64 {
	if len(ps) == 0 {
		return math.MaxInt64
	}
	a := timeline.Aged{Time: ps[0].Time, Last: len(ps) == 1, Trunk: true}
	if !a.Last {
		a.Next = ps[1].Time
	}
	claims := l.policy.Claims(a, l.now)
	if len(claims) == 0 {
		return a.Time // A pin, bookmark or lock keeps it.
	}
	if tier := claims[len(claims)-1]; 0 <= tier && tier < len(l.policy.Tiers) {
		return a.Time + int64(l.policy.Tiers[tier].For)
	}
	return a.Time + int64(l.policy.Longest())
}

func (s *pointSet) buildTree() {
	all := s.expiries()
	slices.SortFunc(all, func(a, b expiring) int { return cmp.Or(cmp.Compare(a.lsn, b.lsn), cmp.Compare(b.at, a.at)) })
	all = slices.CompactFunc(all, func(a, b expiring) bool { return a.lsn == b.lsn })
	s.points, s.latest = all, make([]int32, 2*len(all))
	for i := len(s.latest) - 1; i > 0; i-- {
		if i >= len(all) {
			s.latest[i] = int32(i - len(all))
		} else {
			s.latest[i] = s.later(s.latest[2*i], s.latest[2*i+1])
		}
	}
}

func (s *pointSet) later(i, j int32) int32 {
	if cmp.Or(cmp.Compare(s.points[i].at, s.points[j].at), cmp.Compare(i, j)) < 0 {
		return j
	}
	return i
}

// before returns how many points lie before an LSN. 0 stands for an LSN after all of them.
func (s *pointSet) before(l redoubt.LSN) int {
	if l == 0 {
		return len(s.lsns)
	}
	i, _ := slices.BinarySearch(s.lsns, l)
	return i
}

// need reports whether a point sees a write that was overwritten at until, or never if that is 0.
func (s *pointSet) need(written, until redoubt.LSN) bool { return s.before(written) < s.before(until) }

func (s *pointSet) has(l redoubt.LSN) bool { return s.need(l, l+1) }

// last returns the point that needs a write longest. There must be one.
func (s *pointSet) last(written, until redoubt.LSN) expiring {
	if s.points == nil {
		s.buildTree()
	}
	from, to := s.before(written), s.before(until)
	best := int32(from)
	for from, to = from+len(s.points), to+len(s.points); from < to; from, to = (from+1)/2, to/2 {
		if from%2 == 1 {
			best = s.later(best, s.latest[from])
		}
		if to%2 == 1 {
			best = s.later(best, s.latest[to-1])
		}
	}
	return s.points[best]
}

// FirstPoints returns the earliest positions that see a write, of those whose data must be kept.
// There is one for each branch. The write lies on the history that leads to the epoch that it names.
func FirstPoints(past *timeline.Timeline, write redoubt.Position) (out []redoubt.Position) {
	newest := timeline.Written(past.Lineage, past.Committed)
	for i, f := range past.Lineage {
		track, from := past.Tracks.Of(f.Epoch), max(write.LSN, f.At+1)
		p := redoubt.Position{Epoch: f.Epoch, LSN: track.Next(from)}
		if f.Epoch == newest.Epoch && from <= newest.LSN {
			p.LSN = min(p.LSN, newest.LSN)
		}
		sees := func(q redoubt.Position) bool { return past.Lineage.Shared(p, q.Epoch) >= q.LSN }
		if p.LSN <= past.Heads[i] && sees(write) && !slices.ContainsFunc(out, sees) {
			out = append(out, p)
		}
	}
	return out
}
