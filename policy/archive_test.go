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
		"other":   {"latest", 24 * time.Hour, 90 * 24 * time.Hour},
		"gold":    {"latest-app", 90 * time.Minute, 36 * time.Hour},
		"scratch": {},
	} {
		if got := s.Archive(Labels{"tier": tier}); got != want {
			t.Errorf("tier %s: got %v, want %v", tier, got, want)
		}
	}
}

func TestArchiveScheduleIsChecked(t *testing.T) {
	for value, want := range map[string]string{
		"{every: 1d}":             "needs the time",
		"{every: 7d, keep: 10d}":  "archive.keep",
		"{keep: 9000d}":           "archive.keep",
		"{keep: 90}":              "archive.keep",
		"{every: 1s, keep: 1d}":   "archive.every",
		"{at: newest, keep: 30d}": "archive.at",
	} {
		if _, err := Parse([]byte("name: p\narchive: " + value)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want an error with %q", value, err, want)
		}
	}
}
