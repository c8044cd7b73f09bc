// Package bisect chooses the recovery points to test in a search for the last good one. It does no I/O.
//
// Points are identified by their LSNs, which rise along a history. The caller passes the present
// points to every call, so the search continues if retention deletes some of them meanwhile.
package bisect

import (
	"maps"
	"math"
	"slices"

	"github.com/redoubt-dr/redoubt"
)

// Verdict is the result of testing one point.
type Verdict string

// The verdicts.
const (
	Good    Verdict = "good"
	Bad     Verdict = "bad"
	Skipped Verdict = "skipped" // the test could not judge the point
)

const (
	// firstStep is how many points the search goes back at first. Each further step doubles the distance.
	firstStep = 16
	// extraSamples is how many points are tried between the steps if none of those was good. The
	// steps may have passed over the whole life of a table that was created and then dropped.
	extraSamples = 16
	// maxScattered is the number of skips in a row from which the skipped points are taken for one
	// range. The search then finds only the ends of that range.
	maxScattered = 8
)

// Points is the recovery points of a history, oldest first. Every LSN in a stretch is a point.
type Points []redoubt.Stretch

// UpTo counts the points whose LSN is at most lsn.
func (ps Points) UpTo(lsn redoubt.LSN) (n uint64) {
	for _, st := range ps {
		n += uint64(min(max(lsn, st.From), st.To) - st.From)
	}
	return n
}

// between counts the points after a and before b.
func (ps Points) between(a, b redoubt.LSN) uint64 { return ps.UpTo(b-1) - ps.UpTo(a) }

// At returns the point with a number, counting from 1.
func (ps Points) At(n uint64) redoubt.Position {
	for _, st := range ps {
		if size := uint64(st.To - st.From); n > size {
			n -= size
			continue
		}
		return redoubt.Position{Epoch: st.Epoch, LSN: st.From + redoubt.LSN(n)}
	}
	return redoubt.Position{}
}

// Search is one search, which ends at the newest of its points.
type Search struct {
	// From is the LSN of a point that is believed to be good. If it is 0, the search looks for one.
	From redoubt.LSN
	// Samples are tried in order if the steps backwards find no good point. The caller chooses them by
	// time, because a state that lasted for hours may have only a few points.
	Samples []redoubt.Position

	verdicts map[redoubt.LSN]Verdict
	extra    int // samples between the steps
	skips    int // in a row; from maxScattered on, it is not reset
}

// Record notes the verdict on a point.
func (s *Search) Record(p redoubt.Position, v Verdict) {
	if s.verdicts == nil {
		s.verdicts = map[redoubt.LSN]Verdict{}
	}
	if s.verdicts[p.LSN] = v; v == Skipped {
		s.skips++
	} else if s.skips < maxScattered {
		s.skips = 0
	}
}

// Bounds is what a search has found so far.
type Bounds struct {
	Good    redoubt.LSN // the newest good point that still exists; 0 if there is none
	Bad     redoubt.LSN // the oldest bad point after Good; 0 if there is none
	Between uint64      // the number of points after Good and before Bad, which have no verdict
}

// Bounds returns the result, once Next has no further point.
func (s *Search) Bounds(ps Points) (b Bounds) {
	for _, lsn := range slices.Sorted(maps.Keys(s.verdicts)) {
		switch v := s.verdicts[lsn]; {
		case v == Good && ps.between(lsn-1, lsn+1) == 1:
			b.Good, b.Bad = lsn, 0
		case v == Bad && b.Bad == 0:
			b.Bad = lsn
		}
	}
	b.Between = ps.between(b.Good, b.end())
	return b
}

func (b Bounds) end() redoubt.LSN {
	if b.Bad == 0 {
		return math.MaxUint64
	}
	return b.Bad
}

// Next returns the point to test, or false if the search has ended.
func (s *Search) Next(ps Points) (redoubt.Position, bool) {
	oldest, newest := ps.UpTo(max(s.From, 1)-1)+1, ps.UpTo(math.MaxUint64)
	if oldest > newest {
		return redoubt.Position{}, false
	}
	if p := ps.At(newest); s.verdicts[p.LSN] == "" {
		return p, true
	}
	tested, b := slices.Sorted(maps.Keys(s.verdicts)), s.Bounds(ps)
	if b.Good != 0 {
		marks := slices.DeleteFunc(tested, func(lsn redoubt.LSN) bool { return lsn < b.Good || lsn >= b.end() })
		marks = append(marks, b.end())
		return middleOfWidest(ps, marks, min(s.skips, len(marks)-2) >= maxScattered)
	}
	switch first := s.verdicts[ps.At(oldest).LSN]; {
	case first == "" && s.From != 0:
		return ps.At(oldest), true
	case first == "":
		back := max(firstStep, 2*(newest-ps.UpTo(tested[0])))
		return ps.At(newest - min(back, newest-oldest)), true
	case first == Bad && s.From != 0, s.extra == extraSamples:
		return redoubt.Position{}, false
	}
	for _, p := range s.Samples {
		if s.verdicts[p.LSN] == "" && p.LSN >= s.From && ps.between(p.LSN-1, p.LSN+1) == 1 {
			return p, true
		}
	}
	s.extra++
	return middleOfWidest(ps, tested, false)
}

// middleOfWidest returns the middle of the longest run of points between two neighbouring marks.
// With outerOnly, it considers only the first and the last run.
func middleOfWidest(ps Points, marks []redoubt.LSN, outerOnly bool) (middle redoubt.Position, found bool) {
	var widest uint64
	for i := 1; i < len(marks); i++ {
		outer := i == 1 || i == len(marks)-1
		if n := ps.between(marks[i-1], marks[i]); n > widest && (outer || !outerOnly) {
			shift := uint64(len(marks)-2) % (n/4 + 1) // Exact halves could keep hitting points that are skipped periodically.
			widest, middle = n, ps.At(ps.UpTo(marks[i-1])+(n+1)/2+shift)
		}
	}
	return middle, widest > 0
}
