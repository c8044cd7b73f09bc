package timeline

import (
	"fmt"
	"math"
	"time"

	"github.com/redoubt-dr/redoubt"
)

// Resolve returns the recovery point that spec means: this is where --at becomes
// a position. now is the time of day; a time in the future is refused. Errors name
// the points that are near.
func (t *Timeline) Resolve(spec PointSpec, now time.Time, w Times) (Point, error) {
	base := t.Committed
	if !spec.Before.IsZero() {
		base = spec.Before
	}
	path := t.Lineage.Path(base) // the history to choose from, newest first
	var p redoubt.Position
	var err error
	switch {
	case !spec.Position.IsZero():
		p = spec.Position
	case spec.LSN != 0:
		p, err = t.atLSN(path, base, spec.LSN)
	case spec.Bookmark != "" || spec.App:
		p, err = t.atBookmark(path, spec)
	case !spec.Time.IsZero():
		p, err = t.atTime(t.Line(path, w), spec.Time, now)
	case spec.Clean:
		p, err = t.latestClean(base, path, w)
	default:
		p, err = t.latest(base, t.Line(path, w))
	}
	if err != nil {
		return Point{}, err
	}
	last, err := t.check(p)
	if err != nil {
		return Point{}, err
	}
	at, err := t.TimeOf(last, w)
	return Point{Position: p, Time: at}, err
}

// latest returns base if it is a point, or else the last one before it: in a gap,
// and while a group that was protected again is copied, there is none after that.
func (t *Timeline) latest(base redoubt.Position, line *Line) (redoubt.Position, error) {
	last := written(line.parts, base)
	if _, in := t.Hidden(last); in && t.Baseline != 0 {
		base = visible(t.Hidden, line.parts)
		last = base
	}
	if t.Tracks.Has(last) {
		return base, nil
	}
	p, ok, err := line.Before(math.MaxInt64)
	if err == nil && !ok {
		err = t.none("latest", redoubt.ErrNotFound, "run redoubt points to see the recovery points")
	}
	return p.Position, err
}

// atLSN finds the epoch that wrote lsn on the path that leads to base.
func (t *Timeline) atLSN(path []redoubt.Stretch, base redoubt.Position, lsn redoubt.LSN) (redoubt.Position, error) {
	if lsn > base.LSN {
		return redoubt.Position{}, t.none(lsn.String(), fmt.Errorf("no writes are stored after position %s: %w", base, redoubt.ErrNotFound), "")
	}
	for _, st := range path {
		if lsn > st.From && lsn <= st.To {
			return redoubt.Position{Epoch: st.Epoch, LSN: lsn}, nil
		}
	}
	return redoubt.Position{}, t.none(lsn.String(), redoubt.ErrNotFound, "")
}

// atBookmark finds the newest bookmark of that name, or the newest
// application-consistent one.
func (t *Timeline) atBookmark(path []redoubt.Stretch, spec PointSpec) (redoubt.Position, error) {
	bs := t.Marked(path, 1, func(b *Bookmark) bool { return b.Name == spec.Bookmark || spec.Bookmark == "" && b.App })
	switch {
	case len(bs) > 0:
		return bs[0].Position, nil
	case spec.Bookmark != "":
		return redoubt.Position{}, t.none("bookmark "+spec.Bookmark, redoubt.ErrNotFound, "run redoubt points --bookmarks to see the bookmarks")
	}
	return redoubt.Position{}, t.none("latest-app", redoubt.ErrNotFound,
		"no application-consistent bookmark is kept; create one with redoubt bookmark GROUP NAME --app, or use latest-crash for the newest recovery point of any kind")
}

// clockSlack is how far a time may be ahead of this node's clock without being of
// the future: the clock of the operator who asks for the state of now may be right.
const clockSlack = time.Minute

// atTime finds the last point of the line that is not later than at. If a clock was
// set back, a time can mean two states: it is refused then.
func (t *Timeline) atTime(line *Line, at, now time.Time) (redoubt.Position, error) {
	what := at.UTC().Format(time.RFC3339Nano)
	if at.After(now.Add(clockSlack)) {
		return redoubt.Position{}, t.none(what, fmt.Errorf("the requested time is in the future: %w", redoubt.ErrInvalid), "the current time is "+now.UTC().Format(time.RFC3339))
	}
	p, ok, err := line.Before(at.UnixNano() + 1)
	if err != nil {
		return redoubt.Position{}, err
	}
	q, two, err := line.setBack(p.Position, at.UnixNano())
	switch {
	case err != nil:
		return redoubt.Position{}, err
	case two && ok:
		return redoubt.Position{}, t.none(what, fmt.Errorf("a clock was set back, so two recovery points match the requested time: %s, and %s, which was written later: %w", p.Position, q, redoubt.ErrInvalid),
			fmt.Sprintf("choose one by its position, %s or %s; run redoubt points %s to see the recovery points around them", p.Position, q, t.Group))
	case two:
		return q, nil
	case ok:
		return p.Position, nil
	}
	// Some messages cut the time of a point to the second. For the oldest point, that is before the history.
	if at.Nanosecond() == 0 {
		if p, ok, err := line.Before(at.Add(time.Second).UnixNano()); ok || err != nil {
			return p.Position, err
		}
	}
	return redoubt.Position{}, t.none(what, fmt.Errorf("the requested time is before the oldest recovery point: %w", redoubt.ErrNotFound), "run redoubt points to see the recovery points")
}

// Check returns nil if p is a recovery point, and else says why it is none and
// which ones are next to it.
func (t *Timeline) Check(p redoubt.Position) error {
	_, err := t.check(p)
	return err
}

// check also returns the last write that the point p shows.
func (t *Timeline) check(p redoubt.Position) (last redoubt.Position, err error) {
	no := func(cause error, why string, hint string) (redoubt.Position, error) {
		return redoubt.Position{}, t.none(p.String(), fmt.Errorf("%s: %w", why, cause), hint)
	}
	epoch, head, ok := t.epoch(p.Epoch)
	path := t.Lineage.Path(p)
	last = written(path, p)
	switch {
	case !ok:
		return no(redoubt.ErrNotFound, fmt.Sprintf("the group has no epoch %d", p.Epoch), fmt.Sprintf("the current epoch is %d; if you meant a time of day, add its date", t.Lineage.Current()))
	case p.LSN > head:
		return no(redoubt.ErrNotFound, fmt.Sprintf("no writes are stored after position %d:%d", p.Epoch, head), "")
	case path == nil:
		return no(redoubt.ErrNotFound, fmt.Sprintf("epoch %d begins after LSN %d", p.Epoch, epoch.At), fmt.Sprintf("you may mean position %d:%d", epoch.Parent, p.LSN))
	case t.Baseline == 0:
		return no(redoubt.ErrState, "the first copy is not complete", "there is no recovery point yet")
	case !t.Tracks.Has(last):
		return no(redoubt.ErrNotFound, "the retention policy has not kept this recovery point", t.near(last))
	case p.LSN < t.Baseline:
		return no(redoubt.ErrNotFound, fmt.Sprintf("the first recovery point is at LSN %d", t.Baseline), "earlier positions are not recovery points, because the first copy had not finished")
	}
	if gap, in := t.Hidden(last); gap.Cause == GapBetweenCuts {
		return no(redoubt.ErrNotFound, "the position lies between two snapshots of the VM", t.cutHint(gap))
	} else if in {
		return no(redoubt.ErrNotFound, fmt.Sprintf("the position lies in a gap without recovery points (%s)", gap.Cause), gap.Hint())
	}
	return last, nil
}

func (t *Timeline) none(what string, cause error, hint string) error {
	return &redoubt.Error{Op: "find point " + what + " of group", Object: string(t.Group), Err: cause, Hint: hint}
}

// near names the retained points around w, on which something was written.
func (t *Timeline) near(w redoubt.Position) string {
	track := t.Tracks.Of(w.Epoch)
	if track.Horizon == NoPoint {
		return fmt.Sprintf("epoch %d has no recovery point yet: the group was protected again, and its disks are being copied", w.Epoch)
	}
	if gap, _ := t.Hidden(w); gap.Cause == GapBetweenCuts {
		return t.cutHint(gap)
	}
	next := redoubt.Position{Epoch: w.Epoch, LSN: track.Next(w.LSN)}
	if i, _ := track.Find(w.LSN); i > 0 {
		return fmt.Sprintf("the nearest recovery points are %d:%d and %s", w.Epoch, track.Points[i-1].LSN, next)
	}
	return fmt.Sprintf("the next recovery point is %s", next)
}
