// Package when reads times as people type them, and writes local times that it can read back.
//
// The result depends on the current time and the time zone, so only a client may use it. Requests
// and stored settings carry RFC 3339 times.
package when

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt"
)

// Period is what a text means: the instants from First to Last, inclusive.
//
// A day without a time is the whole day. A time with seconds covers everything that is printed that
// way, so 06:40:16 lasts until 06:40:16.999999999. In all other forms, First equals Last. That
// includes RFC 3339 times, which programs exchange.
type Period struct{ First, Last time.Time }

// Contains reports whether t is in the period.
func (p Period) Contains(t time.Time) bool { return !t.Before(p.First) && !t.After(p.Last) }

func instant(t time.Time) Period { return Period{t, t} }

// ErrUnknown is wrapped by the error for a text that does not look like a time at all.
var ErrUnknown = fmt.Errorf("the text is not in any known format for a time: %w", redoubt.ErrInvalid)

// Examples lists some accepted forms, for hints and help texts.
const Examples = `yesterday, "yesterday 14:00", -1h, "2 hours ago", 2026-12-25, "2026-12-26 06:40" or 2026-12-26T06:40:16Z`

// Parse reads a time. Local times are in the zone of now. A weekday, a time without a day, and a
// duration without a sign are in the past.
func Parse(text string, now time.Time) (Period, error) { return parser{now, -1}.parse(text) }

// ParseFuture is like Parse, but a weekday, a time without a day, and a duration without a sign are
// in the future.
func ParseFuture(text string, now time.Time) (Period, error) { return parser{now, +1}.parse(text) }

type parser struct {
	now       time.Time
	direction int // -1 or +1: where to look if the text does not say
}

func (p parser) parse(text string) (Period, error) {
	text = strings.Join(strings.Fields(text), " ")
	if t, err := time.Parse(time.RFC3339Nano, text); err == nil {
		return instant(t), nil
	}
	period, err := p.parseForm(text)
	// Nanoseconds since 1970, which Redoubt stores, overflow outside these years.
	if err == nil && (period.First.Year() < 1700 || period.Last.Year() > 2250) {
		err = errTooFar
	}
	if err == nil {
		return period, nil
	}
	hint := "write a time such as " + Examples
	if e, ok := errors.AsType[*wallClockError](err); ok {
		hint = e.hint
	}
	return Period{}, &redoubt.Error{Op: "parse time", Object: strconv.Quote(text), Err: err, Hint: hint}
}

var errTooFar = invalid("the time is too far in the past or the future")

func invalid(format string, v ...any) error {
	return fmt.Errorf("%s: %w", fmt.Sprintf(format, v...), redoubt.ErrInvalid)
}

func (p parser) parseForm(text string) (Period, error) {
	lower := strings.ToLower(text)
	if lower == "now" || lower == "just now" {
		return instant(p.now), nil
	}
	if digits, ok := strings.CutPrefix(lower, "unix:"); ok {
		if ns, err := strconv.ParseInt(digits, 10, 64); err == nil {
			return instant(time.Unix(0, ns)), nil
		}
	}
	// The IDs of checks and the names of scheduled bookmarks contain this form.
	if t, err := time.Parse("20060102T150405Z", text); err == nil {
		return Period{t, t.Add(time.Second - 1)}, nil
	}
	if m := relativeForm.FindStringSubmatch(lower); m != nil {
		if capitalM.MatchString(text) {
			return Period{}, invalid("M could mean minutes or months, so write min or months")
		}
		return p.relative(m[1], m[2], m[3] != "")
	}
	return p.calendar(lower)
}

const (
	countPattern = `\d{1,3}(?:,\d{3})+|\d+(?:\.\d+)?|an? `
	unitPattern  = `[nuµm]?s|secs?|seconds?|m|mins?|minutes?|h|hrs?|hours?|d|days?|w|weeks?|months?|y|years?`
)

var (
	relativeForm = regexp.MustCompile(`^(-|\+|in )?((?: ?(?:` + countPattern + `) ?(?:` + unitPattern + `))+)( ago)?$`)
	term         = regexp.MustCompile(`(` + countPattern + `) ?([a-zµ]+)`)
	capitalM     = regexp.MustCompile(`\d ?M($|[^A-Za-z])`)
)

// units lists the units of fixed length, in the singular. A day is 24 hours here, as in the ages
// that commands print.
var units = map[string]time.Duration{
	"ns": time.Nanosecond, "us": time.Microsecond, "µs": time.Microsecond, "ms": time.Millisecond,
	"s": time.Second, "sec": time.Second, "second": time.Second,
	"m": time.Minute, "min": time.Minute, "minute": time.Minute,
	"h": time.Hour, "hr": time.Hour, "hour": time.Hour,
	"d": 24 * time.Hour, "day": 24 * time.Hour, "w": 7 * 24 * time.Hour, "week": 7 * 24 * time.Hour,
}

var monthsIn = map[string]int{"month": 1, "y": 12, "year": 12}

// relative reads a sum of terms such as "1h30m" or "2 days 3 hours".
func (p parser) relative(sign, terms string, ago bool) (Period, error) {
	direction := p.direction
	switch {
	case ago && sign != "":
		return Period{}, ErrUnknown
	case ago || sign == "-":
		direction = -1
	case sign != "":
		direction = +1
	}
	const maxYears = 200
	var ns, months float64
	for _, m := range term.FindAllStringSubmatch(terms, -1) {
		n := 1.0 // "an hour"
		if m[1][0] != 'a' {
			var err error
			if n, err = strconv.ParseFloat(strings.ReplaceAll(m[1], ",", ""), 64); err != nil {
				return Period{}, errTooFar
			}
		}
		singular := strings.TrimSuffix(m[2], "s")
		switch {
		case units[m[2]] != 0:
			ns += n * float64(units[m[2]])
		case units[singular] != 0:
			ns += n * float64(units[singular])
		case monthsIn[singular] != 0 && !strings.Contains(m[1], "."):
			months += n * float64(monthsIn[singular])
		default:
			return Period{}, ErrUnknown
		}
	}
	if months > maxYears*12 || ns > float64(maxYears*365*24*time.Hour) {
		return Period{}, errTooFar
	}
	return instant(addMonths(p.now, direction*int(months)).Add(time.Duration(direction) * time.Duration(ns+0.5))), nil
}

// addMonths is like AddDate, but one month before 31 March is the last day of February.
func addMonths(t time.Time, months int) time.Time {
	if months == 0 {
		return t // AddDate could move it to the other half of a repeated hour
	}
	moved := t.AddDate(0, months, 0)
	if moved.Day() != t.Day() {
		return t.AddDate(0, months, -moved.Day())
	}
	return moved
}
