package register

import (
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
)

func TestNewPointsEndAShutdownWhoseStartWasMissed(t *testing.T) {
	d := shutdown{Epoch: 2, Time: time.Unix(1e9, 0), LastPoint: redoubt.Position{Epoch: 2, LSN: 50}}
	for name, c := range map[string]struct {
		point redoubt.Position
		after time.Duration
		ended bool
	}{
		"the last point, by a clock that is ahead": {d.LastPoint, time.Hour, false},
		"a point of the stopping daemon":           {redoubt.Position{Epoch: 2, LSN: 51}, time.Second, false},
		"a point after a soft reboot":              {redoubt.Position{Epoch: 2, LSN: 51}, time.Hour, true},
		"a point after a reboot":                   {redoubt.Position{Epoch: 3, LSN: 51}, time.Second, true},
	} {
		if got := d.endedBy(c.point, d.Time.Add(c.after)); got != c.ended {
			t.Errorf("%s: ended is %v", name, got)
		}
	}
}
