package alert

import (
	"fmt"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt/internal/events"
)

func newTracker() *tracker {
	return &tracker{now: time.Unix(1e9, 0), settings: &settings{Hold: defaultHold, Repeat: defaultRepeat}, incidents: map[string]*incident{}}
}

func (t *tracker) setGroup(g int, reasons ...events.Reason) {
	name := fmt.Sprint("group/g", g)
	t.observe(subject{key: name, object: name}, t.now, problemOf(reasons))
}

// pass returns the messages of the next period. Like RunSite, it looks only when wait says so.
func (t *tracker) pass(d time.Duration) (sent []*message) {
	for end := t.now.Add(d); t.now.Before(end); t.now = t.now.Add(min(max(t.wait(), tick), end.Sub(t.now))) {
		sent = append(sent, t.announce()...)
	}
	return sent
}

func TestStormsOfEverySpeedAreGrouped(t *testing.T) {
	const groups, steps = 1000, 25
	for _, spread := range []time.Duration{time.Minute, 5 * time.Minute, 25 * time.Minute} {
		tr := newTracker()
		var sent []*message
		for _, reasons := range [][]events.Reason{{silent}, {lag, silent}, nil} {
			for step := range steps {
				for g := step; g < groups; g += steps {
					tr.setGroup(g, reasons...)
				}
				sent = append(sent, tr.pass(spread/steps)...)
			}
			sent = append(sent, tr.pass(5*time.Minute)...)
		}
		items := 0
		for _, m := range sent {
			items += len(m.Items)
		}
		if len(sent) > 5 || items != 3*groups {
			t.Errorf("over %s: %d messages with %d items", spread, len(sent), items)
		}
	}
}

func TestAStormDelaysOnlyMoreOfTheSame(t *testing.T) {
	tr := newTracker()
	step := func(what string, from, to, want int, reasons ...events.Reason) {
		t.Helper()
		for g := from; g < to; g++ {
			tr.setGroup(g, reasons...)
		}
		if sent := tr.pass(defaultHold + tick); len(sent) != want {
			t.Fatalf("%s: %d messages, want %d", what, len(sent), want)
		}
	}
	step("a storm", 0, 20, 1, silent)
	step("more of it", 20, 21, 0, silent)
	step("another problem", 21, 22, 1, lag)
	step("the end of all", 0, 22, 1)
	step("the storm's return", 0, 20, 1, silent)
}
