package when

import (
	"fmt"
	"slices"
	"time"
)

// A wall clock is what a clock shows, without a zone. This package keeps it as a time.Time in UTC.
// Because of daylight saving time, a zone may have no instant for a wall clock, or two. time.Date
// silently picks one in both cases, which would open a recovery point from the wrong hour.

func wallClock(t time.Time) time.Time {
	_, offset := t.Zone()
	return t.UTC().Add(time.Duration(offset) * time.Second)
}

// zone is a time zone. If abbreviation is set, it has only the instants with that name, such as EDT.
type zone struct {
	*time.Location
	abbreviation string
}

// consoleZones has the hours east of UTC of the abbreviations that the console prints. The browser
// may be in another zone than this program. For all other zones, the console prints an offset.
var consoleZones = map[string]int{"Z": 0, "UTC": 0, "GMT": 0, "WET": 0, "WEST": 1, "BST": 1, "CET": 1, "CEST": 2, "EET": 2, "EEST": 3, "GST": 4}

func namedZone(abbreviation string, local *time.Location) zone {
	if hours, ok := consoleZones[abbreviation]; ok {
		return zone{Location: time.FixedZone(abbreviation, hours*3600)}
	}
	return zone{local, abbreviation}
}

// instants returns the instants at which clocks in the zone show wall, earliest first.
func (z zone) instants(wall time.Time) []time.Time {
	var found []time.Time
	for _, near := range []time.Duration{-24 * time.Hour, 0, 24 * time.Hour} {
		_, offset := wall.Add(near).In(z.Location).Zone()
		t := wall.Add(-time.Duration(offset) * time.Second).In(z.Location)
		if wallClock(t).Equal(wall) && !slices.ContainsFunc(found, t.Equal) {
			found = append(found, t)
		}
	}
	return found
}

// firstFrom returns the first instant at which clocks in the zone show wall or a later time.
func (z zone) firstFrom(wall time.Time) time.Time {
	if ts := z.instants(wall); len(ts) > 0 {
		return ts[0]
	}
	_, offset := wall.Add(-24 * time.Hour).In(z.Location).Zone()
	change, _ := wall.Add(-time.Duration(offset) * time.Second).In(z.Location).ZoneBounds()
	return change
}

// wallClockError reports a local time that is not exactly one instant.
type wallClockError struct {
	error
	hint string
}

func (e *wallClockError) Unwrap() error { return e.error }

// onlyInstant returns the instant at which clocks in the zone show wall, if there is exactly one.
func onlyInstant(wall time.Time, z zone) (time.Time, error) {
	ts := z.instants(wall)
	if len(ts) == 0 {
		change := z.firstFrom(wall)
		return wall, &wallClockError{invalid("this local time does not exist, because the clocks were put forward"),
			fmt.Sprintf("the next second after %q is %q", FormatZone(change.Add(-time.Second)), FormatZone(change))}
	}
	if z.abbreviation != "" {
		ts = slices.DeleteFunc(ts, func(t time.Time) bool { name, _ := t.Zone(); return name != z.abbreviation })
	}
	switch len(ts) {
	case 0:
		return wall, &wallClockError{invalid("%s is not the local time zone at that time", z.abbreviation),
			`write the offset from UTC instead, as in "2026-12-26 06:40 -05:00"`}
	case 1:
		return ts[0], nil
	}
	return wall, &wallClockError{invalid("this local time occurs twice, because the clocks were put back"),
		fmt.Sprintf("write %q for the first or %q for the second", FormatZone(ts[0]), FormatZone(ts[1]))}
}

// wholeDay returns the day that starts at the wall clock midnight.
func wholeDay(midnight time.Time, z zone) (Period, error) {
	if z.abbreviation != "" {
		return Period{}, ErrUnknown // a word such as "monitor"
	}
	day := Period{z.firstFrom(midnight), z.firstFrom(midnight.AddDate(0, 0, 1)).Add(-1)}
	if day.Last.Before(day.First) {
		return Period{}, invalid("the local time zone skipped this day")
	}
	return day, nil
}

// Format writes t to the second in its own zone, as in "2026-12-26 06:40:16". It adds the offset
// only if that local time occurs twice. In the same zone, Parse returns a period that contains t.
func Format(t time.Time) string {
	if len(zone{Location: t.Location()}.instants(wallClock(t))) != 1 {
		return FormatZone(t)
	}
	return t.Format(time.DateTime)
}

// FormatZone is like Format, but always adds the offset or "UTC", so that the text means the same in
// every zone.
func FormatZone(t time.Time) string {
	if _, offset := t.Zone(); offset == 0 || offset%60 != 0 { // some offsets had seconds until 1972
		return t.UTC().Format(time.DateTime + " UTC")
	}
	return t.Format(time.DateTime + " -07:00")
}
