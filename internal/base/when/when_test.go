package when

import (
	"cmp"
	_ "embed"
	"encoding/json"
	"errors"
	"strings"
	"testing"
	"time"
	_ "time/tzdata" // the tests must not depend on the zones that are installed

	"github.com/redoubt-dr/redoubt"
)

//go:embed testdata/cases.json
var casesJSON []byte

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

// TestParse shares its cases with the console's parser: see console/web/e2e/when.spec.ts.
func TestParse(t *testing.T) {
	var cases []struct {
		Text, Zone, Now string
		Future          bool

		First       string
		Millis      int64 // the length of the period, or 0 for an instant
		Error, Hint string
		Unknown     bool
	}
	if err := json.Unmarshal(casesJSON, &cases); err != nil {
		t.Fatal(err)
	}
	for _, c := range cases {
		parse := Parse
		if c.Future {
			parse = ParseFuture
		}
		got, err := parse(c.Text, in(t, cmp.Or(c.Zone, "Europe/Berlin"), cmp.Or(c.Now, "2026-12-27T09:00:00Z")))
		var ok bool
		switch {
		case c.Unknown:
			ok = errors.Is(err, ErrUnknown)
		case c.Error != "":
			ok = errors.Is(err, redoubt.ErrInvalid) && strings.Contains(err.Error(), c.Error) && strings.Contains(redoubt.Hint(err), c.Hint)
		default:
			ok = err == nil && got.First.Equal(in(t, "UTC", c.First)) && got.Last.Sub(got.First) == max(time.Duration(c.Millis)*time.Millisecond-1, 0)
		}
		if !ok {
			t.Errorf("got %v, %v, hint %q; want %+v", got, err, redoubt.Hint(err), c)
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
