package when

import (
	"errors"
	"strings"
	"testing"
	"time"
	_ "time/tzdata" // the tests must not depend on the zones that are installed

	"github.com/redoubt-dr/redoubt"
)

func in(t testing.TB, zone, utc string) time.Time {
	t.Helper()
	loc, err := time.LoadLocation(zone)
	if err != nil {
		t.Fatal(err)
	}
	at, err := time.Parse(time.RFC3339Nano, utc)
	if err != nil {
		t.Fatal(err)
	}
	return at.In(loc)
}

func TestParse(t *testing.T) {
	const (
		berlin, newYork = "Europe/Berlin", "America/New_York"
		sunday          = "2026-12-27T09:00:00Z"
		exact           = time.Nanosecond
		day             = 24 * time.Hour
	)
	for _, c := range []struct {
		zone, now, text, first string
		length                 time.Duration
	}{
		{berlin, sunday, "now", sunday, exact},
		{berlin, sunday, "-1h", "2026-12-27T08:00:00Z", exact},
		{berlin, sunday, "24h", "2026-12-26T09:00:00Z", exact},
		{berlin, sunday, "+90m", "2026-12-27T10:30:00Z", exact},
		{berlin, sunday, " 2  Hours ago ", "2026-12-27T07:00:00Z", exact},
		{berlin, sunday, "an hour ago", "2026-12-27T08:00:00Z", exact},
		{berlin, sunday, "1 day 2 hours ago", "2026-12-26T07:00:00Z", exact},
		{berlin, "2026-03-31T12:00:00Z", "1 month ago", "2026-02-28T13:00:00Z", exact},
		{berlin, sunday, "yesterday", "2026-12-25T23:00:00Z", day},
		{berlin, sunday, "yesterday 14:00", "2026-12-26T13:00:00Z", exact},
		{berlin, sunday, "Yesterday at 2pm", "2026-12-26T13:00:00Z", exact},
		{berlin, sunday, "today 12:05 am", "2026-12-26T23:05:00Z", exact},
		{berlin, sunday, "tuesday 9:30", "2026-12-22T08:30:00Z", exact},
		{berlin, sunday, "last sunday", "2026-12-19T23:00:00Z", day},
		{berlin, sunday, "2026-12-25", "2026-12-24T23:00:00Z", day},
		{berlin, sunday, "2026-12-25 UTC", "2026-12-25T00:00:00Z", day},
		{berlin, sunday, "2026-12-26 06:40", "2026-12-26T05:40:00Z", exact},
		{berlin, sunday, "2026-12-26T06:40:16", "2026-12-26T05:40:16Z", time.Second},
		{berlin, sunday, "09:15", "2026-12-27T08:15:00Z", exact},
		{berlin, sunday, "14:30", "2026-12-26T13:30:00Z", exact},
		{newYork, "2026-12-27T03:00:00Z", "yesterday", "2026-12-25T05:00:00Z", day}, // it is still the 26th there

		// What commands print.
		{berlin, sunday, "2026-12-26T06:40:16Z", "2026-12-26T06:40:16Z", exact},
		{berlin, sunday, "2026-12-26T06:40:16.25-02:00", "2026-12-26T08:40:16.25Z", exact},
		{berlin, sunday, "2026-12-26T06:40Z", "2026-12-26T06:40:00Z", exact},
		{berlin, sunday, "2026-12-26 06:40:16 -05:00", "2026-12-26T11:40:16Z", time.Second},
		{berlin, sunday, "2026-12-26 06:40:16.5 +0000 UTC", "2026-12-26T06:40:16.5Z", 100 * time.Millisecond},
		{berlin, sunday, "20261226T064016Z", "2026-12-26T06:40:16Z", time.Second},
		{berlin, sunday, "10:00:20", "2026-12-27T09:00:20Z", time.Second}, // from a clock that is ahead
		{berlin, sunday, "3d4h ago", "2026-12-24T05:00:00Z", exact},
		{berlin, sunday, "0.4s ago", "2026-12-27T08:59:59.6Z", exact},
		{berlin, sunday, "unix:1000000001", "1970-01-01T00:00:01.000000001Z", exact},

		// What the console prints.
		{newYork, sunday, "2026-07-01 06:40:16 CEST", "2026-07-01T04:40:16Z", time.Second},
		{berlin, sunday, "2026-12-26 06:40:16.333 GMT-5", "2026-12-26T11:40:16.333Z", time.Millisecond},
		{berlin, sunday, "2026-12-26 06:40:16 GMT+5:30", "2026-12-26T01:10:16Z", time.Second},
		{berlin, sunday, "5 min ago", "2026-12-27T08:55:00Z", exact},
		{berlin, sunday, "1,000 days ago", "2024-04-01T09:00:00Z", exact},
		{berlin, sunday, "in 2 h", "2026-12-27T11:00:00Z", exact},

		// Daylight saving time.
		{berlin, sunday, "2026-03-29", "2026-03-28T23:00:00Z", 23 * time.Hour},
		{berlin, sunday, "2026-10-25", "2026-10-24T22:00:00Z", 25 * time.Hour},
		{berlin, "2026-10-25T01:30:00Z", "-10m", "2026-10-25T01:20:00Z", exact},
		{berlin, "2026-10-25T12:00:00Z", "yesterday 14:00", "2026-10-24T12:00:00Z", exact},
		{newYork, sunday, "2026-11-01 01:30 EDT", "2026-11-01T05:30:00Z", exact},
		{newYork, sunday, "2026-11-01 01:30 EST", "2026-11-01T06:30:00Z", exact},
		{"America/Sao_Paulo", sunday, "2018-11-04", "2018-11-04T03:00:00Z", 23 * time.Hour}, // it had no midnight
	} {
		got, err := Parse(c.text, in(t, c.zone, c.now))
		if first := in(t, "UTC", c.first); err != nil || !got.First.Equal(first) || !got.Last.Equal(first.Add(c.length-1)) {
			t.Errorf("%q in %s is %v, %v; want %v from %s", c.text, c.zone, got, err, c.length, c.first)
		}
	}
}

func TestParseFuture(t *testing.T) {
	now := in(t, "UTC", "2026-12-27T09:00:00Z")
	for text, want := range map[string]string{
		"30d": "2027-01-26T09:00:00Z", "7 years": "2033-12-27T09:00:00Z", "-1h": "2026-12-27T08:00:00Z",
		"08:00": "2026-12-28T08:00:00Z", "friday": "2027-01-01T00:00:00Z",
	} {
		if got, err := ParseFuture(text, now); err != nil || !got.First.Equal(in(t, "UTC", want)) {
			t.Errorf("%q is %v, %v; want %s", text, got, err, want)
		}
	}
}

func TestParseRefuses(t *testing.T) {
	now := in(t, "Europe/Berlin", "2026-12-27T09:00:00Z")
	for text, want := range map[string]string{
		"2026-03-29 02:30":     `after "2026-03-29 01:59:59 +01:00" is "2026-03-29 03:00:00 +02:00"`,
		"2026-10-25 02:30":     `"2026-10-25 02:30:00 +02:00" for the first or "2026-10-25 02:30:00 +01:00" for the second`,
		"2026-12-26 06:40 EST": "EST is not the local time zone",
		"2026-02-30":           "no such date",
		"today 24:00":          "no such time of day",
		"13pm":                 "no such time of day",
		"06:40 +25":            "no such offset",
		"-1M":                  "minutes or months",
		"1026-12-26":           "too far",
		"-99999999999999999h":  "too far",
	} {
		if p, err := Parse(text, now); !errors.Is(err, redoubt.ErrInvalid) || !strings.Contains(err.Error()+redoubt.Hint(err), want) {
			t.Errorf("%q is %v, %v, hint %q; want %q", text, p, err, redoubt.Hint(err), want)
		}
	}
	for _, text := range []string{"", "14", "4711", "1:4711", "utc", "monitor", "before-upgrade", "2026-12-25-1", "today 14", "12/25/2026", "-1h ago", "1.5 years"} {
		if p, err := Parse(text, now); !errors.Is(err, ErrUnknown) {
			t.Errorf("%q is %v, %v", text, p, err)
		}
	}
}

// FuzzParse checks that no text crashes the parser, and that each form in which Redoubt prints an
// instant is read back as a period of at most a second that contains it.
func FuzzParse(f *testing.F) {
	var zones []*time.Location
	for _, name := range []string{"UTC", "Europe/Berlin", "America/St_Johns", "Australia/Lord_Howe", "Pacific/Apia", "Europe/Moscow", "Africa/Monrovia"} {
		zones = append(zones, in(f, name, "2026-01-01T00:00:00Z").Location())
	}
	for zone := range zones {
		for _, repeated := range []string{"1971-01-01T00:00:00Z", "2014-10-25T21:30:00Z", "2026-04-04T14:45:00Z", "2026-10-25T00:30:00.5Z", "2026-10-25T01:30:00.999999999Z", "2026-11-01T04:00:00Z"} {
			f.Add("yesterday 14:00", in(f, "UTC", repeated).UnixNano(), uint8(zone))
		}
	}
	f.Add("1 month 2.5h ago", int64(0), uint8(0))
	f.Fuzz(func(t *testing.T, text string, ns int64, zone uint8) {
		at := time.Unix(0, ns&(1<<62-1)).In(zones[int(zone)%len(zones)])
		if p, err := Parse(text, at); err == nil && p.Last.Before(p.First) || err != nil && !errors.Is(err, redoubt.ErrInvalid) {
			t.Errorf("%q is %v, %v", text, p, err)
		}
		elsewhere := at.In(zones[(int(zone)+1)%len(zones)])
		readBack := func(printed string, now time.Time) {
			if p, err := Parse(printed, now); err != nil || !p.Contains(at) || p.Last.Sub(p.First) >= time.Second {
				t.Errorf("%v is printed as %q, which is %v, %v", at, printed, p, err)
			}
		}
		readBack(Format(at), at)
		readBack(FormatZone(at), elsewhere)
		for _, layout := range []string{time.RFC3339Nano, "20060102T150405Z", "2006-01-02 15:04:05.000 GMT", "15:04:05.000 UTC", "2006-01-02 15:04:05.999999999 -0700 MST"} {
			readBack(at.UTC().Format(layout), elsewhere)
		}
		if _, offset := at.Zone(); offset%60 == 0 {
			readBack(at.Format("2006-01-02 15:04:05.000 GMT-07:00"), elsewhere)
		}
	})
}
