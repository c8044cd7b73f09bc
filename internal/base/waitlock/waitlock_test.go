package waitlock

import (
	"testing"
	"testing/synctest"
	"time"
)

// With a sync.Mutex this test would never end.
func TestTimePassesWhileAGoroutineWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var m Mutex
		m.Lock()
		began := time.Now()
		time.AfterFunc(time.Hour, m.Unlock)
		if m.TryLock() {
			t.Fatal("took a mutex that is held")
		}
		if m.Lock(); time.Since(began) != time.Hour {
			t.Errorf("got the mutex after %v", time.Since(began))
		}
	})
}
