package timeline

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt"
)

// PointSpec says which recovery point is meant: the latest, if no field but
// Before or Crash is set. Resolve finds it.
type PointSpec struct {
	Time     time.Time        // the state after the last write that is not later
	LSN      redoubt.LSN      // on the history that leads to the current state
	Position redoubt.Position // on any branch
	Bookmark string           // the newest of that name
	App      bool             // the newest application-consistent one
	// Before, if set, takes the history that leads to it in place of that which
	// leads to the current state: for choosing again after a failover.
	Before redoubt.Position
	// Crash says that the latest point is wanted although it is only
	// crash-consistent. It changes nothing but the text.
	Crash bool
	// Clean asks for the newest point from before any suspicion of mass encryption that was not dismissed.
	Clean bool
}

const pointHint = "a recovery point is written as: latest | latest-app | latest-crash | latest-clean | an RFC 3339 time such as 2026-11-22T22:15:03.25Z | unix:NANOSECONDS | lsn:N | EPOCH:LSN | bookmark:NAME"

// ParsePoint reads a recovery point as an operator writes it: "latest" (or
// nothing), "latest-app", "latest-crash", "latest-clean", an RFC 3339 time with up to nine
// digits of a second, "unix:NANOS", "lsn:N" or just N, "EPOCH:LSN" or "bookmark:NAME".
func ParsePoint(s string) (PointSpec, error) {
	hint := pointHint
	fail := func(why string) (PointSpec, error) {
		return PointSpec{}, &redoubt.Error{Op: "parse recovery point", Object: strconv.Quote(s), Hint: hint, Err: fmt.Errorf("%s: %w", why, redoubt.ErrInvalid)}
	}
	lsn := func(s string) (PointSpec, error) {
		l, err := redoubt.ParseLSN(s)
		switch {
		case err != nil:
			return fail("the LSN is not a number")
		case l == 0:
			return fail("writes are numbered from 1")
		}
		return PointSpec{LSN: l}, nil
	}
	head, rest, _ := strings.Cut(s, ":")
	switch {
	case s == "" || s == "latest":
		return PointSpec{}, nil
	case s == "latest-app":
		return PointSpec{App: true}, nil
	case s == "latest-crash":
		return PointSpec{Crash: true}, nil
	case s == "latest-clean":
		return PointSpec{Clean: true}, nil
	case head == "lsn":
		return lsn(rest)
	case head == "unix":
		ns, err := strconv.ParseInt(rest, 10, 64)
		if err != nil {
			return fail("the text after unix: is not a number of nanoseconds")
		}
		return PointSpec{Time: time.Unix(0, ns).UTC()}, nil
	case head == "bookmark":
		if err := redoubt.ValidName("bookmark", rest); err != nil {
			return fail("the text after bookmark: is not a valid bookmark name")
		}
		return PointSpec{Bookmark: rest}, nil
	}
	p, err := redoubt.ParsePosition(s) // 14:30 reads as a position, but 14:03 does not
	clock, isClock := timeOfDay(s)
	switch {
	case err != nil && isClock:
		hint = "include the date and the time zone, such as 2026-11-22T" + clock + "Z"
		return fail("the time has no date")
	case err != nil && strings.Count(s, ":") == 1:
		return PointSpec{}, err
	case err == nil:
		if p.Epoch == 0 || p.LSN == 0 {
			return fail("epochs and writes are numbered from 1")
		}
		return PointSpec{Position: p}, nil
	}
	if t, err := time.Parse(time.RFC3339Nano, s); err == nil {
		if t.IsZero() { // it would be the latest point
			return fail("the time is at the start of year 1, which is before any recovery point")
		}
		return PointSpec{Time: t.UTC()}, nil
	}
	if _, err := redoubt.ParseLSN(s); err == nil {
		return lsn(s)
	}
	if redoubt.ValidName("bookmark", s) == nil {
		hint += "; if it is the name of a bookmark, write bookmark:" + s
	}
	return fail("the text is not in any known format for a recovery point")
}

// timeOfDay returns s as HH:MM:SS if it is a time without a date.
func timeOfDay(s string) (string, bool) {
	for _, layout := range []string{"15:04", time.TimeOnly} {
		if t, err := time.Parse(layout, s); err == nil {
			return t.Format(time.TimeOnly), true
		}
	}
	return "", false
}

// String returns the form that ParsePoint reads. Before is not part of it.
func (p PointSpec) String() string {
	switch {
	case !p.Position.IsZero():
		return p.Position.String()
	case p.LSN != 0:
		return "lsn:" + p.LSN.String()
	case p.Bookmark != "":
		return "bookmark:" + p.Bookmark
	case p.App:
		return "latest-app"
	case !p.Time.IsZero():
		return p.Time.UTC().Format(time.RFC3339Nano)
	case p.Clean:
		return "latest-clean"
	case p.Crash:
		return "latest-crash"
	}
	return "latest"
}
