package guestfs

import (
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
)

const (
	// RestTime is how long a state must stay on the disk to count as a version.
	RestTime = 500 * time.Millisecond
	// offerEvery is the distance between the states that are listed of a file that does not rest.
	offerEvery = 5 * time.Second
	// WritebackTime is how long a kernel may keep a change in memory, with a margin.
	WritebackTime = time.Minute
	// bytesPerExamination is the content that counts against a search's limit like one more point.
	bytesPerExamination = 8 << 20
)

// History is a path in a sequence of recovery points, which have consecutive numbers.
type History interface {
	// Time returns when a point was written. For the number after the newest point, it returns the present.
	Time(point int) time.Time
	// Before returns the last point that was written at or before t, or a number below all points.
	Before(t time.Time) int
	// Open calls fn with the file in a point. If there is none, it returns redoubt.ErrNotFound.
	Open(point int, fn func(Node) error) error
}

// Version is a state of a file, and the range of examined points that have it.
type Version struct {
	*State          // in Point; nil if the file did not exist
	First, Last int // the oldest and the newest point
	Point       int // from which to restore it
	// Unsettled is set if the state is not known to have rested, so that it may be half written.
	Unsettled bool
	// Deletion is set for the last version of a directory that was deleted or emptied.
	Deletion *Deletion

	undecided bool // more points must be examined to tell whether it rested
}

// Search finds the versions of a path, and the point from which to restore each.
//
// Every write is a recovery point, so many points show a change half done. A version is therefore a
// state that stayed on the disk for RestTime, and states are told apart by content, mode and owner.
// Some states are listed although they did not rest, and are marked Unsettled: the first and the last
// in the range, the last before a deletion, and a few of a file that changes constantly.
//
// The search examines a sample of the points. It then halves each interval whose ends differ, until
// the interval is too short to hide a version. It cannot see a file that is created and deleted between
// two examined points.
type Search struct {
	History
	First, Last int // the range of points
	Samples     int // how many points to examine first
	Limit       int // how many points to examine at most; fewer if the file is large

	// Listed, if set, receives the entries of a directory in each examined point. The search then
	// follows every change of the names, however brief.
	Listed func(point int, entries []Node, more bool)

	// Sampled is set if the search ended at its limit, so that versions may be missing.
	Sampled bool

	seen      map[int]*State
	cost      int
	treeReads int
	brief     bool // states count as versions however brief they were
}

// All returns the versions, oldest first.
func (s *Search) All() ([]Version, error) {
	next, lookedCloser := s.samples(), false
	if s.Listed != nil {
		next, s.brief = s.withRecent(next), true
	}
	for len(next) > 0 && !s.Sampled {
		// All intervals are halved in turn, so a file that changes constantly is sampled evenly.
		for _, point := range spread(next) {
			if s.Sampled = s.cost >= s.Limit; s.Sampled {
				break
			}
			if _, err := s.examine(point); err != nil {
				return nil, err
			}
		}
		states := s.states()
		if next = s.midpoints(states, s.First); len(states) == 1 && states[0].State == nil && !lookedCloser {
			next, lookedCloser = s.withRecent(s.samples()), true // The file may have been short-lived.
			s.Limit *= 2
		}
	}
	return s.finish(s.versions())
}

// spread orders points so that those that fit into the limit include both ends and lie evenly between them.
func spread(points []int) []int {
	out := []int{points[len(points)-1], points[0]}
	for step := 1 << 12; step > 0; step /= 2 {
		for i := step; i < len(points); i += 2 * step {
			out = append(out, points[i])
		}
	}
	return out
}

// Newest returns the end of the list of versions, from the newest readable one on. That is the current
// state if the file exists. The list starts earlier if the file changed just before it was deleted, or is
// an empty directory.
func (s *Search) Newest() ([]Version, error) {
	versions, err := s.backward(s.withRecent(s.samples()), func(versions []Version) int {
		found := false
		for i, v := range slices.Backward(versions) {
			final := !v.Unsettled || v.Last == s.Last || v.is(Directory)
			if v.readable() && final && !v.gone() || found && v.Last < s.Last && !v.undecided {
				return i
			}
			found = found || v.readable()
		}
		return -1
	})
	if err != nil {
		return nil, err
	}
	return s.finish(versions)
}

// Previous returns the current version of a regular file, after the newest earlier one that has other
// content and is not empty, if there is one. That content must be in a point up to clean.
func (s *Search) Previous(clean int) ([]Version, error) {
	current, err := s.examine(s.Last)
	if err != nil || !current.is(Regular) {
		return s.versions(), err
	}
	previous := func(versions []Version) int {
		for i, v := range slices.Backward(versions) {
			if v.is(Regular) && !v.empty() && !v.undecided && v.First <= clean && !sameContent(v.State, current) {
				return i
			}
		}
		return -1
	}
	// The file's time is only a guess at where to look, because the guest's clock may be wrong.
	near := []int{s.clamp(s.Before(current.Changed.Add(-RestTime))), s.clamp(s.Before(current.Changed.Add(RestTime)))}
	versions, err := s.backward(slices.Sorted(slices.Values(append(near, s.First, s.clamp(clean)))), previous)
	if err == nil && previous(versions) < 0 { // A state that did not rest is better than none.
		s.brief = true
		versions, err = s.backward(nil, previous)
	}
	if err != nil {
		return nil, err
	}
	newest := versions[len(versions)-1]
	if i := previous(versions); i >= 0 {
		if v := &versions[i]; v.Partial && v.Last > clean {
			v.Last = max(v.First, s.clamp(clean))
			v.Point = v.Last
		}
		return s.finish([]Version{versions[i], newest})
	}
	return []Version{newest}, nil
}

// Rested returns the newest point in which the path rested, or the last point if it finds none.
func (s *Search) Rested() (int, error) {
	rested := func(versions []Version) int {
		for i, v := range slices.Backward(versions) {
			if !v.Unsettled {
				return i
			}
		}
		return -1
	}
	versions, err := s.backward([]int{s.First, s.clamp(s.Before(s.Time(s.Last).Add(-RestTime)))}, rested)
	if i := rested(versions); i >= 0 {
		return versions[i].Point, err
	}
	return s.Last, err
}

// backward examines points from the newest, until wanted returns the index of a version and all that
// came after that one is known. It returns the versions from there on.
func (s *Search) backward(samples []int, wanted func([]Version) int) ([]Version, error) {
	for next := s.Last; ; {
		if _, err := s.examine(next); err != nil {
			return nil, err
		}
		versions, from := s.versions(), s.First
		i := wanted(versions)
		if i >= 0 {
			versions, from = versions[i:], versions[i].Last
		}
		open := s.midpoints(s.states(), from)
		switch {
		case len(open) == 0 && (i >= 0 || len(samples) == 0):
			return versions, nil
		case s.cost >= s.Limit:
			s.Sampled = true
			return versions, nil
		case len(open) > 0:
			next = open[len(open)-1]
		default:
			next, samples = samples[len(samples)-1], samples[:len(samples)-1]
		}
	}
}

// BeingWritten reports whether a regular file changed both just before and just after a point.
func (s *Search) BeingWritten(point int) (bool, error) {
	at := s.Time(point)
	before, after := s.clamp(s.Before(at.Add(-RestTime/2))), s.clamp(s.Before(at.Add(RestTime/2)))
	if before >= point || after <= point {
		return false, nil
	}
	state, err := s.examine(point)
	if err != nil || !state.is(Regular) {
		return false, err
	}
	if later, err := s.examine(after); err != nil || !later.readable() || sameContent(state, later) {
		return false, err
	}
	earlier, err := s.examine(before)
	return err == nil && (!earlier.readable() || !sameContent(state, earlier)), err
}

func (s *Search) clamp(point int) int { return min(max(point, s.First), s.Last) }

// samples returns the first points to examine, in order. Half of them are spread evenly over the time,
// which covers the thinned past, and half over the points, which covers busy periods.
func (s *Search) samples() (out []int) {
	byNumber := max(2, s.Samples/2+1)
	if s.Last-s.First < s.Samples {
		byNumber = s.Samples
	}
	for i := range byNumber {
		out = append(out, s.First+(s.Last-s.First)*i/(byNumber-1))
	}
	from, to := s.Time(s.First), s.Time(s.Last)
	for i, byTime := 1, s.Samples-byNumber; i <= byTime; i++ {
		out = append(out, s.clamp(s.Before(from.Add(to.Sub(from)/time.Duration(byTime+1)*time.Duration(i)))))
	}
	return slices.Compact(slices.Sorted(slices.Values(out)))
}

// withRecent adds points at growing distances from the last one, because most losses are recent. They
// find a file whose life was an eighth of the time since then.
func (s *Search) withRecent(samples []int) []int {
	for back := 1; s.Last-back > s.First; back += 1 + back/8 {
		samples = append(samples, s.Last-back)
	}
	return slices.Compact(slices.Sorted(slices.Values(samples)))
}

// examine returns the state in a point. A point that cannot be read has a state of its own.
func (s *Search) examine(point int) (state *State, err error) {
	if state, ok := s.seen[point]; ok {
		return state, nil
	}
	err = s.Open(point, func(n Node) (err error) {
		if s.Listed == nil {
			state, err = readState(n, nil)
		} else if err = n.Info().Expect(Directory); err == nil {
			state, err = readState(n, func(entries []Node, more bool) { s.Listed(point, entries, more) })
		}
		return err
	})
	if unreadable(err) {
		state = &State{Info: Info{Problem: err.Error()}}
	} else if err != nil && !errors.Is(err, redoubt.ErrNotFound) {
		return nil, err
	}
	if s.cost++; state.is(Regular) && !state.Partial {
		s.cost += int(state.Size / bytesPerExamination)
	}
	if s.seen == nil {
		s.seen = map[int]*State{}
	}
	s.seen[point] = state
	return state, nil
}

func unreadable(err error) bool {
	return errors.Is(err, redoubt.ErrCorrupt) || errors.Is(err, redoubt.ErrInvalid)
}

// states returns every state that was seen, oldest first.
func (s *Search) states() (out []Version) {
	points := slices.Sorted(maps.Keys(s.seen))
	for _, point := range points {
		if len(out) == 0 || !sameVersion(out[len(out)-1].State, s.seen[point]) {
			out = append(out, Version{First: point})
		}
		v := &out[len(out)-1]
		v.State, v.Last, v.Point = s.seen[point], point, point
	}
	for i := range out {
		v := &out[i]
		// The state lasted at least from First to after Last, and at most from earliest to latest.
		earliest, latest := s.First, s.Last+1
		if i > 0 {
			earliest = out[i-1].Last + 1
		}
		if i+1 < len(out) {
			latest = out[i+1].First
		}
		last := v.Last
		if i > 0 && i+1 < len(out) {
			last, latest = s.ownPart(out[i-1], *v, out[i+1], points)
		}
		v.Unsettled = !s.lasts(v.First, last+1)
		v.undecided = v.Unsettled && !s.brief && s.lasts(earliest, latest)
	}
	return out
}

func (s *Search) lasts(from, to int) bool { return s.Time(to).Sub(s.Time(from)) >= RestTime }

// ownPart returns the last examined point in which v is not just a part of the change to after, and the
// examined point that follows. The kernel writes the data, the times and the size of an unsynced file up
// to half a minute apart, so a mixture of two versions can stay on the disk for that long.
func (s *Search) ownPart(before, v, after Version, points []int) (last, following int) {
	next := s.seen[after.First]
	if !v.is(Regular) || !next.is(Regular) || v.Size == next.Size {
		return v.Last, after.First
	}
	i, _ := slices.BinarySearch(points, v.First)
	dataFirst := sameTimes(before.State, v.State) && next.Changed.Before(s.Time(v.First))
	for last = v.First - 1; points[i] <= v.Last; last, i = points[i], i+1 {
		// Times in whole seconds are too coarse to tell.
		timesFirst := sameTimes(s.seen[points[i]], next) && next.Modified.Nanosecond() != 0
		if (dataFirst || timesFirst) && s.Time(v.Last+1).Sub(s.Time(points[i])) < WritebackTime {
			break
		}
	}
	return last, points[i]
}

// midpoints returns a point in each interval after from that needs a closer look, in order.
func (s *Search) midpoints(states []Version, from int) (out []int) {
	points := slices.Sorted(maps.Keys(s.seen))
	for i := 1; i < len(points); i++ {
		a, b := points[i-1], points[i]
		undecided := states[0].undecided
		if b > states[0].Last {
			states = states[1:]
		}
		deleted := s.seen[a].readable() && (!s.seen[b].readable() || s.seen[b].gone() && !s.seen[a].gone())
		needed := undecided || states[0].undecided || deleted || s.brief
		if a >= from && a+1 < b && !untouched(s.seen[a], s.seen[b]) && (needed || s.lasts(a+1, b)) {
			out = append(out, s.between(a, b))
		}
	}
	return out
}

// between returns a point after a and before b. It halves the time, and so tends to find the last write
// before a pause.
func (s *Search) between(a, b int) int {
	if !s.lasts(a+1, b) {
		return (a + b) / 2
	}
	from := s.Time(a + 1)
	return min(max(s.Before(from.Add(s.Time(b).Sub(from)/2)), a+1), b-1)
}

// versions returns the states that are listed.
func (s *Search) versions() (out []Version) {
	states := s.states()
	listed := make([]bool, len(states))
	beforeDeletion := false
	for i, v := range slices.Backward(states) {
		atEnd := v.First == s.First || i == len(states)-1
		// Some programs truncate a file before they delete it.
		truncated := v.empty() && i > 0 && states[i-1].readable()
		lastState := beforeDeletion && v.readable() && !truncated
		mayHaveRested := !v.Unsettled || v.undecided || s.brief
		listed[i] = mayHaveRested || atEnd || lastState
		if listed[i] {
			beforeDeletion = v.gone()
		}
	}
	for i, v := range states {
		n := len(out) - 1
		busy := n >= 0 && v.readable() && s.Time(v.First).Sub(s.Time(out[n].Last+1)) >= offerEvery
		switch {
		case !listed[i] && !busy:
		case n >= 0 && sameVersion(out[n].State, v.State):
			v.First, v.Unsettled, v.undecided = out[n].First, v.Unsettled && out[n].Unsettled, v.undecided && out[n].Unsettled
			out[n] = v
		default:
			out = append(out, v)
		}
	}
	return out
}

// finish chooses the point from which to restore each version that has ended.
func (s *Search) finish(versions []Version) (_ []Version, err error) {
	for i := len(versions) - 2; i >= 0 && s.Listed == nil; i-- {
		v, next := &versions[i], versions[i+1]
		switch {
		case v.is(Directory) && (next.State == nil || next.gone() && !v.gone()):
			if v.Deletion, err = s.BeforeDeletion(v.Last); err != nil {
				return nil, err
			}
			whole := Version{First: v.Deletion.Point, Last: v.Deletion.Point, Point: v.Deletion.Point, Deletion: v.Deletion}
			if whole.State, err = s.examine(whole.Point); err != nil {
				return nil, err
			}
			end := i + 1
			for i > 0 && versions[i-1].Last >= whole.Point {
				i--
			}
			whole.First = min(whole.First, versions[i].First)
			versions = slices.Replace(versions, i, end, whole)
		case v.is(Regular) && v.Partial && next.is(Regular):
			err = s.avoidNewData(v, next)
		case v.is(Regular) && sameTimes(v.State, s.seen[next.First]) && sameTimes(v.State, s.seen[next.Last]):
			// The next version's times reached the disk before its data, so prefer a point without them.
			for point, state := range s.seen {
				older := point >= v.First && point < v.Last && sameVersion(state, v.State) && !sameTimes(state, next.State)
				if older && (v.Point == v.Last || point > v.Point) {
					v.Point, v.State = point, state
				}
			}
		}
		if err != nil {
			return nil, err
		}
	}
	return versions, nil
}

// avoidNewData moves the point of a large file away from the next change, whose data can reach the disk
// before its times do.
func (s *Search) avoidNewData(v *Version, next Version) error {
	begin, end := s.Time(v.First), s.Time(v.Last+1)
	if changed := s.seen[next.First].Changed; changed.After(begin) && changed.Before(end) {
		end = changed
	}
	point := min(max(s.Before(end.Add(-min(WritebackTime, end.Sub(begin)/2))), v.First), v.Last)
	state, err := s.examine(point)
	if err == nil && sameVersion(state, v.State) {
		v.Point = point
	}
	return err
}
