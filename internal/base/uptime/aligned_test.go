package uptime

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestAlignedTicksShareAGrid(t *testing.T) {
	const ms = time.Millisecond
	for interval, want := range map[time.Duration][]time.Duration{
		250 * ms:        {500 * ms, 750 * ms, 1000 * ms},
		time.Second:     {1000 * ms, 2000 * ms, 3000 * ms},
		3 * time.Second: {3000 * ms, 6000 * ms, 9000 * ms},
	} {
		synctest.Test(t, func(t *testing.T) {
			origin := time.Now() // a whole second
			time.Sleep(370 * ms)
			var got []time.Duration
			for n := range Aligned(t.Context(), interval) {
				if got = append(got, time.Since(origin)); n == len(want) {
					break
				}
				time.Sleep(30 * ms) // the loop's work does not shift its ticks
			}
			if !slices.Equal(got, want) {
				t.Errorf("interval %v: ticks at %v, want %v", interval, got, want)
			}
		})
	}
}
