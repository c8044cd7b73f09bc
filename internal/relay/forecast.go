package relay

import (
	"time"

	"github.com/redoubt-dr/redoubt/internal/base/meter"
	"github.com/redoubt-dr/redoubt/internal/relay/spool"
)

// trend is the backlog of all spools at each of the last beats, since there has been one.
type trend struct{ meter.Window }

const trendSamples = 600

func (t *trend) add(at time.Time, bytes int64) {
	if bytes == 0 {
		*t = trend{}
		return
	}
	t.Keep = trendSamples + 1
	t.Add(at, bytes)
}

// growth returns bytes per second. It does not extrapolate from less than one beat.
func (t *trend) growth() float64 {
	rate, span := t.Rate()
	return rate * min(1, span.Seconds()/beat.Seconds())
}

// lasts returns when so many bytes are used up; 0 is never.
func lasts(bytes, growth float64) time.Duration {
	const decade = 10 * 365 * 24 * time.Hour
	if growth <= 0 {
		return 0
	}
	return time.Duration(min(max(1, bytes/growth), decade.Seconds())) * time.Second
}

// recent is what an account had at its last beats.
type recent struct {
	backlogs [2]spool.Backlog
	received int64
	idle     int // beats since that has changed
}

// add returns the bytes that pile up: none while deltas only pass through.
func (r *recent) add(b spool.Backlog, received int64) int64 {
	if r.idle++; received != r.received {
		r.received, r.idle = received, 0
	}
	before := r.backlogs[0]
	if r.backlogs = [2]spool.Backlog{r.backlogs[1], b}; before.Bytes == 0 || b.Oldest > before.Newest {
		return 0
	}
	return b.Bytes
}
