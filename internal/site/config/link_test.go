package config

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
)

func TestLimitByHoursOfTheWeek(t *testing.T) {
	const office = "mon-fri 08:00-18:00 2MiB, sat-sun unlimited, 20MiB, Europe/Berlin"
	for _, c := range []struct {
		limit, at string // 4 January and 5 July 2027 are Mondays
		want      Size
	}{
		{"", "01-04 12:00", 0},
		{"1.5 MiB/s", "01-04 00:00", 1536 * KiB},
		{office, "01-04 06:59", 20 * MiB},
		{office, "01-04 07:00", 2 * MiB},
		{office, "07-05 06:00", 2 * MiB}, // summer time
		{office, "01-08 16:59", 2 * MiB},
		{office, "01-08 17:00", 20 * MiB},
		{office, "01-08 23:00", 0},
		{"Saturday 22-6 1MiB", "01-10 05:59", MiB},
		{"Saturday 22-6 1MiB", "01-09 05:59", 0},
		{"fri-mon wed 1MiB\r\n18-24 2MiB\r\n", "01-06 19:00", MiB},
		{"fri-mon wed 1MiB; 18-24 2MiB", "01-05 23:59", 2 * MiB},
	} {
		at, _ := time.Parse("2006-01-02 15:04", "2027-"+c.at)
		if s, err := ParseLimit(c.limit); err != nil || Size(s.At(at)) != c.want {
			t.Errorf("%q at %s: %d, %v; want %s", c.limit, at, s.At(at), err, c.want)
		}
	}
}

func TestLimitRefusals(t *testing.T) {
	for limit, want := range map[string]string{
		"0": "pause the group", "10MB": "expected a rate", "mon-fri": "expected a rate", "mon 8-25 1MiB": "8-25 is not a range", "8-8 1MiB": "not a range",
		"mo-fr 1MiB": "not a range", "1MiB, mon 2MiB": "never applies", "1MiB, Mars/Olympus": "time zone", "UTC": "does not contain a rate", "1,5MiB": "is below",
	} {
		if _, err := ParseLimit(limit); !errors.Is(err, redoubt.ErrInvalid) || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v; want %q", limit, err, want)
		}
	}
}

func TestFirstCopyNeedsDateAndZone(t *testing.T) {
	for _, s := range []string{"2027-01-09T21:00:00Z", "2027-01-09T22:00+01:00", "2027-01-09 21:00Z"} {
		if at, seed, err := ParseFirstCopy(s); err != nil || seed || !at.Equal(time.Date(2027, 1, 9, 21, 0, 0, 0, time.UTC)) {
			t.Errorf("%q: %s, %v, %v", s, at, seed, err)
		}
	}
	for _, s := range []string{"22:00", "2027-01-09T22:00", "later"} {
		if _, _, err := ParseFirstCopy(s); !errors.Is(err, redoubt.ErrInvalid) {
			t.Errorf("%q: %v", s, err)
		}
	}
}
