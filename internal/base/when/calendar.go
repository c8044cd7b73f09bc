package when

import (
	"cmp"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// calendarForm matches a day, a time of day, or both, and then a zone. The text is in lower case.
var calendarForm = regexp.MustCompile(`^` +
	`(?P<day>\d{4}-\d\d?-\d\d?|today|yesterday|tomorrow|(?:last |next )?(?:(?:mon|tues|wednes|thurs|fri|satur|sun)day|mon|tue|wed|thu|fri|sat|sun))?` +
	`(?:(?:^|t|,? (?:at )?)(?P<hour>\d\d?)(?::(?P<minute>\d\d)(?::(?P<second>\d\d)(?:\.(?P<fraction>\d{1,9}))?)?)?(?: ?(?P<half>[ap]m))?)?` +
	`(?: ?(?:(?:utc|gmt)?(?P<sign>[+-])(?P<zonehour>\d\d?)(?::?(?P<zoneminute>\d\d))?(?: [a-z]{3,5})?|(?P<zone>z|[a-z]{3,5})))?$`)

// match holds the parts of a text that calendarForm matches.
type match []string

func (m match) text(name string) string { return m[calendarForm.SubexpIndex(name)] }

func (m match) number(name string) int {
	n, _ := strconv.Atoi(m.text(name)) // the part is a few digits, or it is missing and counts as 0
	return n
}

// calendar reads the forms that name a day or a time of day.
func (p parser) calendar(text string) (Period, error) {
	m := match(calendarForm.FindStringSubmatch(text))
	if m == nil {
		return Period{}, ErrUnknown
	}
	hasClock := m.text("minute") != "" || m.text("half") != ""
	switch {
	case hasClock:
	case m.text("day") == "", m.text("hour") != "", m.text("sign") != "":
		return Period{}, ErrUnknown // also 2026-12-25-1, which is more likely a name than a day with a zone
	}
	clock, length, err := m.clock()
	if err != nil {
		return Period{}, err
	}
	zone, err := m.zone(p.now.Location())
	if err != nil {
		return Period{}, err
	}
	day, err := p.day(m.text("day"), clock, zone)
	if err != nil {
		return Period{}, err
	}
	if !hasClock {
		return wholeDay(day, zone)
	}
	t, err := onlyInstant(day.Add(clock), zone)
	return Period{t, t.Add(length - 1)}, err
}

// clock returns the time of day, and the length of the period that its last digit stands for.
func (m match) clock() (clock, length time.Duration, err error) {
	hour, minute, second := m.number("hour"), m.number("minute"), m.number("second")
	half := m.text("half")
	badHour := hour > 23
	if half != "" {
		badHour = hour == 0 || hour > 12
	}
	if badHour || minute > 59 || second > 59 {
		return 0, 0, invalid("there is no such time of day")
	}
	switch half {
	case "am":
		hour %= 12
	case "pm":
		hour = hour%12 + 12
	}
	clock = time.Duration(hour*3600+minute*60+second) * time.Second
	if m.text("second") == "" {
		return clock, 1, nil
	}
	length = time.Second
	for range m.text("fraction") {
		length /= 10
	}
	return clock + time.Duration(m.number("fraction"))*length, length, nil
}

// zone returns the time zone that the text names, or else local.
func (m match) zone(local *time.Location) (zone, error) {
	if m.text("sign") == "" {
		return namedZone(strings.ToUpper(m.text("zone")), local), nil
	}
	hours, minutes := m.number("zonehour"), m.number("zoneminute")
	if hours > 23 || minutes > 59 {
		return zone{}, invalid("there is no such offset from UTC")
	}
	offset := hours*3600 + minutes*60
	if m.text("sign") == "-" {
		offset = -offset
	}
	return zone{Location: time.FixedZone("", offset)}, nil
}

// clockSlack allows for a time of day that was just printed by a computer whose clock is ahead.
const clockSlack = time.Minute

// day returns the wall clock at the start of the named day. Without a name, it is the nearest day
// on which the time of day has passed, or for ParseFuture is still to come.
func (p parser) day(name string, clock time.Duration, z zone) (time.Time, error) {
	now := wallClock(p.now.In(z.Location))
	today := now.Truncate(24 * time.Hour)
	days := 0
	switch {
	case name == "":
		t := p.now.Add(today.Add(clock).Sub(now))
		if ts := z.instants(today.Add(clock)); len(ts) > 0 {
			t = ts[0]
		}
		tooLate, tooEarly := p.direction < 0 && t.After(p.now.Add(clockSlack)), p.direction > 0 && t.Before(p.now)
		if tooLate || tooEarly {
			days = p.direction
		}
	case name == "today":
	case name == "yesterday":
		days = -1
	case name == "tomorrow":
		days = +1
	case name[0] <= '9':
		day, err := time.Parse("2006-1-2", name)
		if err != nil {
			return day, invalid("there is no such date")
		}
		return day, nil
	default: // a weekday, which is never today
		words := strings.Fields(name)
		step := cmp.Or(map[string]int{"last": -1, "next": +1}[words[0]], p.direction)
		for days = step; !strings.EqualFold(today.AddDate(0, 0, days).Weekday().String()[:3], words[len(words)-1][:3]); {
			days += step
		}
	}
	return today.AddDate(0, 0, days), nil
}
