package source

import (
	"time"

	"github.com/redoubt-dr/redoubt/internal/base/meter"
	"github.com/redoubt-dr/redoubt/ship"
)

const (
	// scanSamples is how many samples, at least a second apart, give the speed of a scan.
	scanSamples = 120
	// longestScan is the longest remaining time that is shown. A slower scan has stalled.
	longestScan = 365 * 24 * time.Hour
)

// scanMeter estimates the remaining time of a scan from its recent speed.
type scanMeter struct {
	unscanned meter.Window
	urgent    bool
}

// remaining adds a sample, and returns the estimate, or 0 if there is none. It forgets the earlier
// samples when a scan begins again, or its rate limit is lifted or restored.
func (m *scanMeter) remaining(now time.Time, unscanned uint64, urgent bool) time.Duration {
	if _, last := m.unscanned.Last(); unscanned == 0 || int64(unscanned) > last || urgent != m.urgent {
		*m = scanMeter{meter.Window{Keep: scanSamples, Every: time.Second}, urgent}
	}
	m.unscanned.Add(now, int64(unscanned))
	change, _ := m.unscanned.Rate()
	if float64(unscanned) >= -change*longestScan.Seconds() {
		return 0
	}
	return max(time.Second, timeFor(unscanned, -change).Round(time.Second))
}

// timeFor returns how long n bytes take at a positive rate.
func timeFor(n uint64, perSecond float64) time.Duration {
	return time.Duration(float64(n) / perSecond * float64(time.Second))
}

// noteScan publishes the progress of the scans. The caller holds turn.
func (c *capturer) noteScan() {
	var size, unscanned uint64
	for _, w := range c.work {
		if c.owns(w.Disk.Name) { // the definition's disk is nearly all holes
			size, unscanned = size+w.Disk.Size, unscanned+w.Unscanned()
		}
	}
	left := c.speed.remaining(time.Now(), unscanned, c.urgent)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.st.Scan = (ship.Scan{}); unscanned > 0 {
		c.st.Unscanned, c.st.Scan = unscanned, ship.Scan{Done: size - unscanned, Total: size, Remaining: left}
	}
}
