package verifyschedule

import (
	"testing"
	"time"
)

const week = 7 * 24 * time.Hour

var now = time.Unix(1_800_000_000, 0)

func TestNext(t *testing.T) {
	ago := func(d time.Duration) time.Time { return now.Add(-d) }
	for name, c := range map[string]struct {
		state  State
		wait   time.Duration
		urgent bool
	}{
		"never verified":            {State{Every: week}, 0, false},
		"a period after it began":   {State{Every: week, Began: ago(5 * time.Hour), Finished: ago(time.Hour)}, week - 5*time.Hour, false},
		"rest after a slow pass":    {State{Every: week, Began: ago(2 * week), Finished: now}, week / 2, false},
		"overdue":                   {State{Every: week, Began: ago(3 * week), Finished: ago(2 * week)}, 0, false},
		"under way":                 {State{Every: week, Began: now, Finished: now, UnderWay: true}, 0, false},
		"clock set back":            {State{Every: week, Began: ago(time.Hour), Finished: ago(-time.Hour)}, 0, false},
		"set back during the pass":  {State{Every: week, Began: ago(-week), Finished: now}, 0, false},
		"turned off":                {State{}, Idle, false},
		"turned off during a pass":  {State{UnderWay: true}, Idle, false},
		"urgent without a period":   {State{Urgent: true}, 0, true},
		"urgent replaces periodic":  {State{Every: week, UnderWay: true, Urgent: true}, 0, true},
		"urgent waits for a pause":  {State{Urgent: true, NotBefore: ago(-time.Second)}, time.Second, true},
		"periodic waits for it too": {State{Every: week, NotBefore: ago(-time.Second)}, time.Second, false},
		"the pause is over":         {State{Every: week, NotBefore: now}, 0, false},
	} {
		if wait, urgent := c.state.Next(now); wait != c.wait || urgent != c.urgent {
			t.Errorf("%s: wait %v, urgent %v; want %v, %v", name, wait, urgent, c.wait, c.urgent)
		}
	}
}

func TestRetry(t *testing.T) {
	for failures, want := range map[int]time.Duration{1: 10 * time.Second, 2: 20 * time.Second, 9: 2560 * time.Second, 10: time.Hour, 1000: time.Hour} {
		if got := ProductionRetry.After(failures); got != want {
			t.Errorf("after %d failures: %v, want %v", failures, got, want)
		}
	}
}

func TestAllowance(t *testing.T) {
	for took, want := range map[time.Duration]time.Duration{0: time.Hour, time.Minute: 59 * time.Minute, 2 * time.Hour: 0} {
		if got := Allowance(8*time.Hour, 0.25, took); got != want {
			t.Errorf("after a part of %v: %v, want %v", took, got, want)
		}
	}
}

func TestPause(t *testing.T) {
	var p Pacer
	for _, c := range []struct {
		name                    string
		at, took, allowed, want time.Duration
	}{
		{"a fast part keeps to the spare rate", 0, time.Millisecond, time.Hour, 16 * time.Second},
		{"another pass shares that rate", 0, time.Millisecond, time.Hour, 32 * time.Second},
		{"the pass still ends in time", time.Hour, 3 * time.Second, time.Minute, time.Minute},
		{"a slow part rests longer", time.Hour, 3 * time.Second, time.Hour, 2 * time.Minute},
	} {
		if got := p.Pause(now.Add(c.at), 32<<20, c.took, c.allowed); got != c.want {
			t.Errorf("%s: the pause is %v, want %v", c.name, got, c.want)
		}
	}
}
