package uptime

import (
	"context"
	"iter"
	"maps"
	"testing"
	"testing/synctest"
	"time"
)

func TestRounds(t *testing.T) {
	for name, c := range map[string]struct {
		rounds func(context.Context, time.Duration) iter.Seq[int]
		want   map[int]time.Duration
	}{
		"NowAndEvery": {NowAndEvery, map[int]time.Duration{1: 0, 2: time.Second, 3: 2 * time.Second}},
		"Every":       {Every, map[int]time.Duration{1: time.Second, 2: 2 * time.Second}},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 2500*time.Millisecond)
			defer cancel()
			start, got := time.Now(), map[int]time.Duration{}
			for n := range c.rounds(ctx, time.Second) {
				got[n] = time.Since(start)
				time.Sleep(time.Millisecond) // the work of a round does not delay the next one
			}
			if !maps.Equal(got, c.want) {
				t.Errorf("%s: rounds at %v, want %v", name, got, c.want)
			}
			for range c.rounds(t.Context(), time.Second) {
				break // panics if the iterator continues
			}
		})
	}
}
