package report

import (
	"maps"
	"sync"
	"time"
)

// Meter makes rates of counters that are read every few seconds. Its zero value is ready, and
// safe for concurrent use.
type Meter struct {
	mu       sync.Mutex
	readings map[string]reading
	swept    time.Time
}

type reading struct {
	at    time.Time
	count uint64
	rate  *uint64
}

// Rate returns by how much a second the counter of this name has grown lately; nil if that is
// not known yet, or the counter has begun again.
func (m *Meter) Rate(name string, count uint64, now time.Time) *uint64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.readings == nil {
		m.readings = map[string]reading{}
	}
	if now.Sub(m.swept) > silentAfter {
		maps.DeleteFunc(m.readings, func(_ string, r reading) bool { return now.Sub(r.at) > silentAfter })
		m.swept = now
	}
	last, ok := m.readings[name]
	switch passed := now.Sub(last.at); {
	case !ok || count < last.count:
		m.readings[name] = reading{now, count, nil}
	case passed >= localInterval:
		m.readings[name] = reading{now, count, new(uint64(float64(count-last.count) / passed.Seconds()))}
	}
	return m.readings[name].rate
}
