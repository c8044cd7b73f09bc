package policy

import (
	"strings"
	"testing"
	"time"
)

func TestArchiveScheduleOfTheStrongestPolicy(t *testing.T) {
	var s Set
	for _, text := range []string{
		"name: all\narchive: {keep: 90d}",
		"name: gold\nmatch: {groups: {tier: gold}}\narchive: {at: latest-app, every: 90m, keep: 36h}",
		"name: scratch\nmatch: {groups: {tier: scratch}}\narchive: {every: 0s}",
	} {
		p, err := Parse([]byte(text))
		if err != nil {
			t.Fatal(err)
		}
		s.Policies = append(s.Policies, *p)
	}
	for tier, want := range map[string]Archive{
		"other":   {At: "latest", Every: 24 * time.Hour, Keep: 90 * 24 * time.Hour},
		"gold":    {At: "latest-app", Every: 90 * time.Minute, Keep: 36 * time.Hour},
		"scratch": {},
	} {
		if got := s.Protection("g", Labels{"tier": tier}).Archive(); got != want {
			t.Errorf("tier %s: got %v, want %v", tier, got, want)
		}
	}
}

func TestArchiveScheduleIsChecked(t *testing.T) {
	for value, want := range map[string]string{
		"{every: 1d}":                           "needs the time",
		"{every: 7d, keep: 10d}":                "archive.keep",
		"{keep: 9000d}":                         "archive.keep",
		"{keep_yearly: 11}":                     "archive.keep_yearly",
		"{keep_daily: -1}":                      "archive.keep_daily",
		"{keep_daily: 7d}":                      "archive.keep_daily",
		"{keep-daily: 7}":                       "keep_daily",
		"{every: 1h, keep_daily: 7}":            "needs the time",
		"{every: 7d, keep: 30d, keep_daily: 7}": "archive.every",
		"{keep: 90}":                            "archive.keep",
		"{every: 1s, keep: 1d}":                 "archive.every",
		"{at: newest, keep: 30d}":               "archive.at",
	} {
		if _, err := Parse([]byte("name: p\narchive: " + value)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want an error with %q", value, err, want)
		}
	}
}
