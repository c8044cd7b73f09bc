package service

import (
	"testing"
	"time"
)

// What would be lost is unknown while nothing is safe, and is no age since 1970.
func TestLagAtTheSecondary(t *testing.T) {
	now := time.Now()
	second := func(ago int) time.Time { return now.Add(-time.Duration(ago) * time.Second) }
	for name, c := range map[string]struct {
		behind  bool
		head    time.Time
		safe    int64
		contact time.Time
		want    float64 // -1: unknown
	}{
		"level":                          {false, second(60), second(60).UnixNano(), now, 0},
		"behind":                         {true, second(2), second(5).UnixNano(), now, 3},
		"nothing written":                {false, time.Time{}, 0, now, 0},
		"nothing safe":                   {true, second(2), 0, now, -1},
		"behind, the head has no time":   {true, time.Unix(0, 0), second(5).UnixNano(), now, 0},
		"level, the writer went silent":  {false, second(60), second(60).UnixNano(), second(40), 40},
		"behind, the writer went silent": {true, second(42), second(45).UnixNano(), second(40), 43},
	} {
		got := targetLag(c.behind, c.head, c.safe, c.contact, 0)
		if (got == nil) != (c.want < 0) || got != nil && (*got < c.want || *got > c.want+30) {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}
