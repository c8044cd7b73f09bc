package guestfs

import (
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt"
)

const (
	// maxComparedEntries is how much of a deleted tree is compared between points.
	maxComparedEntries = 100000
	// deletionPause is the longest time without progress within one deletion of a tree.
	deletionPause = WritebackTime
	// gainPerLoss is how many deleted entries an earlier point must bring back for each newer change that it
	// lacks. A program may go on writing to a few files while their tree is being deleted.
	gainPerLoss = 10
	// refillReads is how many points, RestTime apart, are examined for the return of a few deleted files.
	refillReads = 32
)

// Deletion says where the deletion of a tree began.
type Deletion struct {
	Point   int // the last point before it
	Entries int // below the directory in Point
	Last    int // the last point that has the directory
	// Fuller is an earlier point with more entries that lacks later changes, if FullerEntries is not 0.
	Fuller, FullerEntries int
	// Incomplete is set if the tree was too large or its deletion too long, so that Point may lie within it.
	Incomplete bool
}

// BeforeDeletion finds the point before the deletion of a directory began, given the last point that has it.
// It goes back for as long as that brings entries back, and then forward to the last point that has as many.
func (s *Search) BeforeDeletion(last int) (*Deletion, error) {
	d := &deletionSearch{Search: s, Deletion: Deletion{Last: last}, busy: map[string]bool{}}
	d.best = d.read(last)
	d.goBack(true)
	d.goForward()
	// A pass may have gone back beyond the creation of some files, and so have overlooked them.
	for tried := map[int]bool{}; !tried[d.best.point]; {
		found := d.best
		tried[found.point] = true
		clear(d.busy)
		if d.goBack(false); len(d.best.entries) > len(found.entries) {
			d.goForward()
		} else {
			d.best = found
		}
	}
	d.Point, d.Entries = d.best.point, max(0, len(d.best.entries)-1)
	d.Incomplete = d.Incomplete || d.best.truncated
	if d.FullerEntries <= d.Entries {
		d.Fuller, d.FullerEntries = 0, 0
	}
	return &d.Deletion, d.err
}

type deletionSearch struct {
	*Search
	Deletion
	best *treeListing
	busy map[string]bool // files whose later changes have already been given up
	err  error
}

// maxTreeReads bounds the listings of trees in one search.
const maxTreeReads = 300

// read lists the tree in a point. The listing is empty if there is none, or if the search has to end.
func (d *deletionSearch) read(point int) *treeListing {
	t := &treeListing{point: point}
	if d.treeReads++; d.treeReads > maxTreeReads || d.err != nil {
		d.Incomplete = true
		return t
	}
	err := d.Open(point, func(n Node) error { return Walk(n, t) })
	if errors.Is(err, redoubt.ErrUnavailable) { // The best point so far is still of use.
		d.Incomplete, d.treeReads = true, maxTreeReads
		return &treeListing{point: point}
	}
	if err != nil && !t.truncated && !unreadable(err) && !errors.Is(err, redoubt.ErrNotFound) {
		d.err = err
	}
	if len(t.entries)-1 > d.FullerEntries {
		d.Fuller, d.FullerEntries = point, len(t.entries)-1
	}
	return t
}

func (d *deletionSearch) goBack(tolerant bool) {
	// try makes an earlier point the best one if it has all that the best one has.
	try := func(point int) (accepted, more bool) {
		t := d.read(point)
		gained, missing, changed := t.compare(d.best)
		lost := missing + len(slices.DeleteFunc(slices.Clone(changed), func(key string) bool { return d.busy[key] }))
		worthIt := lost == 0 || tolerant && gained >= gainPerLoss*lost
		cameAndWent := gained == 0 && !t.namesChanged.Equal(d.best.namesChanged) // so look at the points between
		if len(t.entries) == 0 || !worthIt || cameAndWent {
			return false, false
		}
		for _, key := range changed {
			d.busy[key] = true
		}
		d.best = t
		return true, gained > 0
	}
	for d.best.point > d.First {
		early := d.clamp(d.Before(d.Time(d.best.point + 1).Add(-deletionPause)))
		if early >= d.best.point { // The disk was idle for longer than a deletion pauses.
			return
		}
		accepted, more := try(early)
		for !accepted && early+1 < d.best.point {
			point := d.between(early, d.best.point)
			if ok, _ := try(point); !ok {
				early = point
			}
		}
		if !more {
			return
		}
	}
}

// goForward moves to the last point that has as many entries as the best one, apart from temporary files.
func (d *deletionSearch) goForward() {
	for {
		var next *treeListing // in the point after the best one
		for late, point := d.Deletion.Last+1, d.Deletion.Last; d.best.point+1 < late; point = d.between(d.best.point, late) {
			if t := d.read(point); d.lacks(t) <= 0 {
				d.best = t
			} else {
				next, late = t, point
			}
		}
		if next == nil {
			return
		}
		if !d.onlyTemporary(next) {
			if next = d.refilled(next); next == nil {
				return
			}
		}
		d.best = next
	}
}

// lacks returns how many entries fewer than the best listing t has.
func (d *deletionSearch) lacks(t *treeListing) int {
	if len(t.entries) == 0 {
		return gainPerLoss
	}
	gained, missing, _ := t.compare(d.best)
	return missing - gained
}

// onlyTemporary reports whether the few entries that next has lost were created just before, like the
// journal of a transaction. A copy of the tree is better without them.
func (d *deletionSearch) onlyTemporary(next *treeListing) bool {
	if d.lacks(next) >= gainPerLoss || len(next.entries) < 2 {
		return false
	}
	before := d.read(d.clamp(d.Before(d.Time(next.point).Add(-RestTime))))
	_, lost, _ := next.compare(d.best)
	_, young, _ := before.compare(d.best)
	gained, missing, _ := before.compare(next)
	return lost == young && gained == 0 && missing == 0
}

// refilled returns a point soon after t in which the tree has as many entries as before, or nil. A few
// files may have been deleted and created again.
func (d *deletionSearch) refilled(t *treeListing) *treeListing {
	for range refillReads {
		if t.point == d.Deletion.Last || d.lacks(t) >= gainPerLoss {
			break
		}
		point := d.Before(d.Time(t.point + 1).Add(RestTime - 1))
		if t = d.read(min(max(point, t.point+1), d.Deletion.Last)); d.lacks(t) <= 0 {
			return t
		}
	}
	return nil
}

// treeListing is the entries of a tree in one point, in the order of a walk.
type treeListing struct {
	point     int
	entries   []treeEntry
	bytes     int
	truncated bool

	namesChanged time.Time // the newest time of a directory
}

type treeEntry struct {
	key      string // the path, in a form that sorts in the order of a walk
	size     int64
	modified time.Time
}

func (t *treeListing) Visit(item Item) error {
	if t.truncated = len(t.entries) > maxComparedEntries || t.bytes > 200*maxComparedEntries; t.truncated {
		return errEnough
	}
	var e treeEntry
	if item.Path != "." {
		e.key = strings.ReplaceAll(item.Path, "/", "\x00")
	}
	if i := item.Info(); i.Type() != Directory { // A deletion changes the times of directories.
		e.size, e.modified = i.Size, i.Modified
	} else if i.Modified.After(t.namesChanged) {
		t.namesChanged = i.Modified
	}
	t.entries, t.bytes = append(t.entries, e), t.bytes+len(e.key)
	return nil
}

func (*treeListing) Damaged(string, string) error { return nil }

// compare counts the entries that only t has and that only other has, and returns those that differ. It
// stops where a truncated listing ends.
func (t *treeListing) compare(other *treeListing) (gained, missing int, changed []string) {
	a, b := t.entries, other.entries
	for len(a) > 0 && len(b) > 0 {
		switch {
		case a[0].key < b[0].key:
			gained, a = gained+1, a[1:]
		case a[0].key > b[0].key:
			missing, b = missing+1, b[1:]
		default:
			if a[0].size != b[0].size || !a[0].modified.Equal(b[0].modified) {
				changed = append(changed, a[0].key)
			}
			a, b = a[1:], b[1:]
		}
	}
	if !other.truncated {
		gained += len(a)
	}
	if !t.truncated {
		missing += len(b)
	}
	return gained, missing, changed
}
