package agent

import (
	"testing"
	"time"
)

func TestStalledDevices(t *testing.T) {
	const (
		idle     = "5 0 0 0 7 0 0 0 0 0 0 0 0 0 0 0 0"
		waiting  = "5 0 0 0 7 0 0 0 1 0 0 0 0 0 0 0 0"
		finished = "5 0 0 0 8 0 0 0 1 0 0 0 0 0 0 0 0"
	)
	for _, c := range []struct {
		name          string
		device        device
		before, after string
		want          bool
	}{
		{"idle", device{connections: 1}, idle, idle, false},
		{"busy", device{connections: 1}, waiting, finished, false},
		{"no answer", device{connections: 1}, waiting, waiting, true},
		{"adopted and idle", device{adopted: true}, idle, idle, false},
		{"adopted without an answer", device{adopted: true}, waiting, waiting, true},
		{"no connection", device{}, idle, idle, true},
		{"failing requests", device{}, waiting, finished, true},
	} {
		if c.device.stalled(c.before, time.Hour) {
			t.Errorf("%s: stalled at once", c.name)
		}
		if got := c.device.stalled(c.after, time.Hour+stallTimeout); got != c.want {
			t.Errorf("%s: stalled is %v", c.name, got)
		}
	}
}
