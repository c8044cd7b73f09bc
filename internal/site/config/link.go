package config

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
	_ "time/tzdata" // a limit means the same on a host that has no zones installed

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/throttle"
)

// Link says how a group uses the link to the secondary site.
type Link struct {
	Limit         string   `yaml:"limit"`          // Bandwidth limit per second, such as `10MiB` or `mon-fri 08:00-18:00 2MiB, 20MiB, Europe/Berlin`.
	FirstCopy     string   `yaml:"first_copy"`     // When the first copy starts: `now`, a time such as `2027-01-09T22:00+01:00`, or `seed` to wait for `redoubt seed import`.
	CoalesceAfter Duration `yaml:"coalesce_after"` // Replication lag above which only each block's newest version is sent, skipping recovery points; 1s to 8760h.
}

func (k *checker) link(key string, l Link) {
	if _, err := parseLimit(l.Limit); err != nil {
		k.Add(key+".limit", err.Error(), limitHint)
	}
	if l.CoalesceAfter != 0 {
		k.duration(key+".coalesce_after", l.CoalesceAfter, Duration(time.Second), Duration(365*24*time.Hour))
	}
	if _, _, err := ParseFirstCopy(l.FirstCopy); err != nil {
		k.Add(key+".first_copy", strconv.Quote(l.FirstCopy)+" is not valid", redoubt.Hint(err))
	}
}

// ParseFirstCopy reads "now", "seed", or a time of RFC 3339, whose seconds may be left out.
func ParseFirstCopy(s string) (at time.Time, seed bool, err error) {
	if s == "" || s == "now" || s == "seed" {
		return at, s == "seed", nil
	}
	for _, layout := range []string{time.RFC3339, "2006-01-02T15:04Z07:00"} {
		if at, err := time.Parse(layout, strings.Replace(s, " ", "T", 1)); err == nil {
			return at.UTC(), false, nil
		}
	}
	return at, false, &redoubt.Error{Op: "parse the first copy's start time", Object: strconv.Quote(s), Err: redoubt.ErrInvalid,
		Hint: "use now, seed (to carry the data to the secondary site in a file), or a time with its date and zone, such as 2027-01-09T22:00+01:00"}
}

const (
	limitHint  = `a limit is bytes per second, such as 10MiB, or rules such as "mon-fri 08:00-18:00 2MiB, sat-sun unlimited, 20MiB, Europe/Berlin"`
	leastLimit = 16 * KiB
	maxRules   = 7 * 24
	dayMinutes = 24 * 60
)

// ParseLimit reads rules "[DAY[-DAY]…] [HH[:MM]-HH[:MM]] RATE" and at most one time zone, with
// commas, semicolons or line ends between them. RATE is a size, for each second, or "unlimited".
func ParseLimit(s string) (throttle.Schedule, error) {
	out, err := parseLimit(s)
	if err != nil {
		return throttle.Schedule{}, &redoubt.Error{Op: "parse the bandwidth limit", Err: fmt.Errorf("%w: %w", err, redoubt.ErrInvalid), Hint: limitHint}
	}
	return out, nil
}

func parseLimit(s string) (out throttle.Schedule, err error) {
	for part := range strings.FieldsFuncSeq(s, func(r rune) bool { return r == ',' || r == ';' || r == '\n' }) {
		if part = strings.TrimSpace(part); part == "" {
			continue
		}
		r, err := parseRule(strings.Fields(part))
		switch {
		case err != nil:
			zone, unknown := time.LoadLocation(part)
			if unknown != nil || part == "Local" || out.Zone != nil {
				return out, fmt.Errorf("%q: %w", part, err)
			}
			out.Zone = zone
		case len(out.Rules) == maxRules:
			return out, fmt.Errorf("the bandwidth schedule has more than %d rules", maxRules)
		case shadowed(r, out.Rules):
			return out, fmt.Errorf("the rule %q never applies, because earlier rules cover all of its hours", part)
		default:
			out.Rules = append(out.Rules, r)
		}
	}
	if s != "" && len(out.Rules) == 0 {
		return out, fmt.Errorf("%q does not contain a rate", s)
	}
	return out, nil
}

func shadowed(r throttle.Rule, before []throttle.Rule) bool {
	for m := range 7 * dayMinutes {
		holds := func(r throttle.Rule) bool { return r.Holds(time.Weekday(m/dayMinutes), m%dayMinutes) }
		if holds(r) && !slices.ContainsFunc(before, holds) {
			return false
		}
	}
	return true
}

func parseRule(words []string) (r throttle.Rule, err error) {
	for len(words) > 1 && addDays(&r.Days, words[0]) {
		words = words[1:]
	}
	if r.Days == [7]bool{} {
		addDays(&r.Days, "mon-sun")
	}
	if from, to, ok := strings.Cut(words[0], "-"); ok && len(words) > 1 {
		if r.From, r.To = minuteOf(from), minuteOf(to); r.From < 0 || r.To < 0 || r.From == r.To || r.From == dayMinutes {
			return r, fmt.Errorf("%s is not a range of days or hours", words[0])
		}
		words = words[1:]
	}
	rate := strings.TrimSuffix(strings.Join(words, " "), "/s")
	if rate == "unlimited" {
		return r, nil
	}
	n, err := ParseSize(rate)
	switch {
	case err != nil:
		return r, errors.New("expected a rate in KiB, MiB or GiB at the end of each comma-separated part; one part may name a time zone instead")
	case n < leastLimit:
		return r, fmt.Errorf("the rate is below %s per second (to stop replication, pause the group)", leastLimit)
	}
	r.Rate = int64(n)
	return r, nil
}

// addDays adds "mon" or "fri-mon", and reports whether word is such.
func addDays(days *[7]bool, word string) bool {
	first, last, several := strings.Cut(word, "-")
	if !several {
		last = first
	}
	from, to := dayOf(first), dayOf(last)
	if from < 0 || to < 0 {
		return false
	}
	for i := range (to-from+7)%7 + 1 {
		days[(from+i)%7] = true
	}
	return true
}

// dayOf reads "mon" or "Monday"; -1 is neither.
func dayOf(s string) int {
	for d := range 7 {
		if name := time.Weekday(d).String(); strings.EqualFold(s, name) || strings.EqualFold(s, name[:3]) {
			return d
		}
	}
	return -1
}

// minuteOf reads "8" or "08:30", up to "24:00"; -1 is neither.
func minuteOf(s string) int {
	if !strings.Contains(s, ":") {
		s += ":00"
	}
	if s == "24:00" {
		return dayMinutes
	}
	t, err := time.Parse("15:04", s)
	if err != nil {
		return -1
	}
	return 60*t.Hour() + t.Minute()
}
