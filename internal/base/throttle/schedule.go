package throttle

import (
	"cmp"
	"fmt"
	"time"
)

// Schedule is a rate for each minute of the week. The zero value is no limit.
type Schedule struct {
	Rules []Rule         // the first one that holds decides; where none does there is no limit
	Zone  *time.Location // of their days and times; nil: UTC
}

// Rule is a rate for some hours of some days.
type Rule struct {
	Days [7]bool // by time.Weekday: on which it begins
	// From and To are minutes since midnight, as the clock on the wall shows them. If To is
	// not after From the rule ends on the next day.
	From, To int
	Rate     int64 // bytes a second; 0: no limit
}

// At returns the bytes a second at t, 0 for no limit.
func (s Schedule) At(t time.Time) int64 {
	t = t.In(cmp.Or(s.Zone, time.UTC))
	for _, r := range s.Rules {
		if r.Holds(t.Weekday(), 60*t.Hour()+t.Minute()) {
			return r.Rate
		}
	}
	return 0
}

// Holds reports whether the rule covers a minute of a day.
func (r Rule) Holds(day time.Weekday, minute int) bool {
	begunToday := r.Days[day] && minute >= r.From
	if r.From < r.To {
		return begunToday && minute < r.To
	}
	return begunToday || r.Days[(day+6)%7] && minute < r.To
}

// Format returns a rate as an operator reads it, such as "1.5 MiB/s".
func Format(rate int64) string {
	if rate < 1<<20 {
		return fmt.Sprintf("%d KiB/s", rate>>10)
	}
	return fmt.Sprintf("%.1f MiB/s", float64(rate)/(1<<20))
}
