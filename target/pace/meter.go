package pace

import (
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt/internal/base/meter"
)

// Meter measures a rate over the last twenty ticks. The zero value is ready;
// methods may be called concurrently.
type Meter struct {
	mu     sync.Mutex
	window *meter.Window // a pointer, so that Meter stays comparable
}

// Tick notes the bytes since the last tick.
func (m *Meter) Tick(now time.Time, bytes int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.window == nil {
		m.window = &meter.Window{Keep: 20}
	}
	_, total := m.window.Last()
	m.window.Add(now, total+bytes)
}

// PerSecond returns the mean in bytes per second; 0 until there are two ticks.
func (m *Meter) PerSecond() float64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.window == nil {
		return 0
	}
	rate, _ := m.window.Rate()
	return rate
}
