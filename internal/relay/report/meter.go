package report

import (
	"cmp"
	"maps"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt/internal/base/meter"
)

// Meter turns named counters, which are read every few seconds, into rates. Its zero value is
// ready, and safe for concurrent use.
type Meter struct {
	mu       sync.Mutex
	counters map[string]*meter.Window
	swept    time.Time
}

// Rate returns the recent growth per second of the named counter. It returns nil if that is not
// known yet, or if the counter has restarted.
func (m *Meter) Rate(name string, count uint64, now time.Time) *uint64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.counters == nil {
		m.counters = map[string]*meter.Window{}
	}
	if now.Sub(m.swept) > silentAfter {
		maps.DeleteFunc(m.counters, func(_ string, w *meter.Window) bool {
			at, _ := w.Last()
			return now.Sub(at) > silentAfter
		})
		m.swept = now
	}
	w := cmp.Or(m.counters[name], &meter.Window{Every: localInterval})
	if _, last := w.Last(); int64(count) < last {
		w = &meter.Window{Every: localInterval}
	}
	m.counters[name] = w
	w.Add(now, int64(count))
	if rate, span := w.Rate(); span > 0 {
		return new(uint64(rate))
	}
	return nil
}
