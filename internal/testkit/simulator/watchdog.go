package simulator

import (
	"runtime"
	"strings"
	"sync/atomic"
	"syscall"
	"time"
)

// watchdog notices that the clock of the bubble stands still.
//
// The clock advances only when every goroutine is durably blocked, and a goroutine that waits for a
// sync.Mutex is not. So the bubble freezes when the holder of such a mutex waits for a timer or
// for a host that does not answer. A lock that is held that long must be a waitlock.Mutex.
type watchdog struct{ ticks atomic.Int64 }

// spinLimit is how much CPU time goroutines may use without the clock advancing.
const spinLimit = 20 * time.Second

func cpuTime() time.Duration {
	var usage syscall.Rusage
	must(syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

// feed runs inside the bubble.
func (w *watchdog) feed() {
	for range time.Tick(time.Second) {
		w.ticks.Add(1)
	}
}

// watch runs outside the bubble.
func (w *watchdog) watch() {
	last, since, idle := int64(-1), cpuTime(), 0
	for range time.Tick(time.Second) {
		if now := w.ticks.Load(); now != last {
			last, since, idle = now, cpuTime(), 0
			continue
		}
		busy, locked := bubbleGoroutines()
		if idle++; len(busy) > 0 {
			idle = 0
		}
		if idle >= 3 {
			fail("frozen", "the clock stands still while these goroutines wait for a mutex:\n%s", strings.Join(locked, "\n\n"))
		}
		if cpuTime()-since >= spinLimit {
			fail("spinning", "the clock stands still while these goroutines run:\n%s", strings.Join(busy, "\n\n"))
		}
	}
}

// bubbleGoroutines returns the stacks of the goroutines that keep the clock from advancing.
func bubbleGoroutines() (busy, locked []string) {
	buf := make([]byte, 8<<20)
	for stack := range strings.SplitSeq(string(buf[:runtime.Stack(buf, true)]), "\n\n") {
		switch head, _, _ := strings.Cut(stack, "\n"); {
		case strings.Contains(head, "[GC assist"), !strings.Contains(head, "synctest bubble") && strings.Contains(head, "[runnable"):
			busy = append(busy, stack) // a goroutine leaves the bubble while it helps the garbage collector
		case !strings.Contains(head, "synctest bubble") || strings.Contains(head, "(durable)"):
		case strings.Contains(head, "[sync.") || strings.Contains(head, "[chan ") || strings.Contains(head, "[select"):
			locked = append(locked, stack)
		default:
			busy = append(busy, stack)
		}
	}
	return busy, locked
}
