package report

import (
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/site/document"
)

const (
	oneDay  = 24 * time.Hour
	oneWeek = 7 * oneDay

	// keptDays covers the present week and the five before it.
	keptDays = 42
	// groupsPerPart keeps each document of a day well below catalog.MaxDocument.
	groupsPerPart = 1000
)

// dayTable holds the summaries of the days, in parts named like 2026-03-01/0.
var dayTable = document.Versioned[day]("report-day")

// A day is the summary of one day in UTC, or a part of it.
type day struct {
	Minutes minuteSet `json:"minutes,omitempty"` // that the summary contains; in part 0 only
	summary
}

// A minuteSet has one bit for each minute of a day.
type minuteSet []byte

func (s minuteSet) has(t time.Time) bool {
	i := minuteOfDay(t)
	return i/8 < len(s) && s[i/8]&(1<<(i%8)) != 0
}

func (s *minuteSet) add(t time.Time) {
	i := minuteOfDay(t)
	for len(*s) <= i/8 {
		*s = append(*s, 0)
	}
	(*s)[i/8] |= 1 << (i % 8)
}

func minuteOfDay(t time.Time) int { return int(t.Sub(t.Truncate(oneDay)) / time.Minute) }

func dateOf(t time.Time) string { return t.UTC().Format(time.DateOnly) }

// WeekOf returns the start of the week that contains t: Monday, 00:00 UTC.
func WeekOf(t time.Time) time.Time {
	return t.UTC().Truncate(oneWeek) // Truncate counts from the zero time, which is a Monday
}

// storedDays is the documents of dayTable at one revision of the catalog.
type storedDays []catalog.Document

func dateOfPart(d catalog.Document) string {
	date, _, _ := strings.Cut(d.Name, "/")
	return date
}

// read returns the summary of a day, which is empty if none is stored.
func (s storedDays) read(date string) (*day, error) {
	whole := &day{}
	for _, d := range s {
		if dateOfPart(d) != date {
			continue
		}
		part, err := dayTable.Decode(d)
		if err != nil {
			return nil, err
		}
		if len(part.Minutes) > 0 {
			whole.Minutes = part.Minutes
		}
		maps.DeleteFunc(part.Groups, func(_ string, t *tally) bool { return t == nil })
		whole.add(&part.summary)
	}
	return whole, nil
}

// write returns the documents that replace the summary of a day. A day never loses groups, so it
// never needs fewer parts than before.
func (s storedDays) write(date string, whole *day) (docs []catalog.Document, err error) {
	parts := []day{{Minutes: whole.Minutes, summary: summary{Observed: whole.Observed}}}
	for i, name := range slices.Sorted(maps.Keys(whole.Groups)) {
		if i/groupsPerPart == len(parts) {
			parts = append(parts, day{})
		}
		*parts[i/groupsPerPart].group(name) = *whole.Groups[name]
	}
	for i := range parts {
		d := catalog.Document{Kind: dayTable.Kind, Name: date + "/" + strconv.Itoa(i)}
		if at := slices.IndexFunc(s, func(old catalog.Document) bool { return old.Name == d.Name }); at >= 0 {
			d.Version = s[at].Version
		}
		if d.Body, err = dayTable.Encode(&parts[i]); err != nil {
			return nil, err
		}
		docs = append(docs, d)
	}
	return docs, nil
}

// expired returns the deletions of all but the newest keptDays days. Because it counts days and
// does not compare their dates with the clock, one wrong clock cannot delete them all.
func (s storedDays) expired() (deletions []catalog.Document) {
	newer := map[string]bool{}
	for _, d := range slices.Backward(s) {
		if newer[dateOfPart(d)] = true; len(newer) > keptDays {
			d.Body = nil
			deletions = append(deletions, d)
		}
	}
	return deletions
}

// include adds those minutes of the date that d does not contain yet, and returns their intervals.
func (d *day) include(date string, minutes []*minute) (added []interval) {
	for _, m := range minutes {
		if dateOf(m.start) == date && !d.Minutes.has(m.start) {
			d.Minutes.add(m.start)
			d.add(&m.summary)
			added = append(added, m.peak)
		}
	}
	return added
}
