package track

import (
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// copies is how often each program is attached. The kernel skips a program that is already running on
// the same processor. If programs cannot be preempted, a task and a soft interrupt can each occupy one
// copy, which leaves the third for a hard interrupt. No event is lost then, however many skips the
// kernel counts. Otherwise, an event may be lost if all copies were skipped at about the same time.
const copies = 3

// skipWindow is the longest time that one event is assumed to take from the first copy to the last.
const skipWindow = 10 * time.Second

// preemptible reports whether a kernel may preempt the programs of a tracepoint. That cannot be
// probed, so it is assumed of real-time kernels and of those after 6.18.
func preemptible(release, build string) bool {
	var major, minor int
	if _, err := fmt.Sscanf(release, "%d.%d", &major, &minor); err != nil {
		return true
	}
	return major*1000+minor > 6018 || strings.Contains(build, "PREEMPT_RT")
}

func (t *Tracker) checkSkips() error {
	var kernel unix.Utsname
	if err := unix.Uname(&kernel); err != nil {
		return err
	}
	if !preemptible(unix.ByteSliceToString(kernel.Release[:]), unix.ByteSliceToString(kernel.Version[:])) {
		return nil
	}
	var counts []uint64
	for _, p := range t.programs {
		stats, err := p.Stats()
		if err != nil {
			return err
		}
		counts = append(counts, stats.RecursionMisses)
	}
	skipHistory(t.state.words[stateSkips:]).update(counts, t.now(), func() {
		for _, d := range t.disks {
			d.endSession()
		}
	})
	return nil
}

// skipHistory has the time of the newer of two samples of the programs' skip counts, and both samples.
type skipHistory []atomic.Uint64

// update calls lost if all copies of a program were skipped since the older sample.
func (h skipHistory) update(counts []uint64, now time.Duration, lost func()) {
	older, newer := h[1:], h[1+len(counts):]
	for first := 0; first < len(counts); first += copies {
		all, last := true, first+copies-1
		for i := first; i <= last; i++ {
			all = all && counts[i] > older[i].Load()
		}
		if all {
			lost()
			// The skips of the other copies may belong to an event that has yet to reach the last one.
			newer[last].Store(counts[last])
			older[last].Store(counts[last])
		}
	}
	if now-time.Duration(h[0].Load()) >= skipWindow {
		h[0].Store(uint64(now))
		for i, n := range counts {
			older[i].Store(newer[i].Swap(n))
		}
	}
}
