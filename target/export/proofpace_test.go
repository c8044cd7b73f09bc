package export

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestProofGivesWayToBusyClients(t *testing.T) {
	const ms, never = time.Millisecond, time.Hour
	for name, c := range map[string]struct {
		requestEvery, clientsStop, urgentFrom, step, wantPaused time.Duration
	}{
		"light load":        {100 * ms, never, never, 100 * ms, busyPoll},
		"busy":              {ms, never, never, 100 * ms, maxProofPause + 3*900*ms},
		"long steps":        {ms, never, never, time.Minute, 4 * maxProofPause},
		"clients stop":      {ms, time.Second, never, 100 * ms, time.Second + busyPoll},
		"many requests":     {ms / 100, never, never, time.Minute, 4 * time.Second},
		"urgent":            {ms, never, 0, 100 * ms, 0},
		"urgent in a pause": {ms, never, time.Second, 100 * ms, time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			start := time.Now()
			p := proofPacer{
				requests: func() uint64 { return uint64(min(time.Since(start), c.clientsStop) / c.requestEvery) },
				urgent:   func() bool { return time.Since(start) >= c.urgentFrom },
			}
			p.begin(t.Context())
			for range 3 {
				time.Sleep(c.step)
				p.step(t.Context())
			}
			if paused := time.Since(start) - 3*c.step; paused != c.wantPaused {
				t.Errorf("%s: paused for %s, want %s", name, paused, c.wantPaused)
			}
		})
	}
}
