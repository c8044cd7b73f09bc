package target

import (
	"syscall"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt/internal/base/seeded"
)

// BenchmarkPass reports the CPU time of the whole process for a pass of a group that is written every
// second, and so keeps 90,000 points. With "idle", nothing expires. With "minute", sixty points do,
// and the pass is followed by a job of compaction.
func BenchmarkPass(b *testing.B) {
	c := &clock{}
	c.set(day1())
	f := newFeed(b, openSite(&site{t: b, now: c.now, logFile: 4 << 20, silent: time.Minute, cache: 4 << 20}, 1), c, seeded.Rand(b))
	f.baseline()
	write := func(seconds int) {
		d := f.builder()
		for range seconds {
			c.add(time.Second)
			f.put(d, written{time: c.now().UnixNano(), n: 1, zero: true})
		}
		f.commit(d)
	}
	pass := func(b *testing.B) time.Duration {
		var before, after syscall.Rusage
		noErr(b, syscall.Getrusage(syscall.RUSAGE_SELF, &before))
		noErr(b, f.owner.store.Retention().Retain(b.Context(), f.group))
		noErr(b, syscall.Getrusage(syscall.RUSAGE_SELF, &after))
		return time.Duration(after.Utime.Nano() + after.Stime.Nano() - before.Utime.Nano() - before.Stime.Nano())
	}
	for range 4 * 24 {
		write(3600)
	}
	f.s.eventually("packs", func() bool { pass(b); return len(f.packs()) > 0 })
	if n := len(f.owner.node.Catalog().Retention(f.group).Tracks[0].Points); n < 88_000 {
		b.Fatalf("only %d points are kept", n)
	}
	for name, seconds := range map[string]int{"idle": 0, "minute": 60} {
		b.Run(name, func(b *testing.B) {
			var cpu time.Duration
			for b.Loop() {
				if seconds > 0 {
					write(seconds)
				}
				cpu += pass(b)
			}
			b.ReportMetric(cpu.Seconds()*1000/float64(b.N), "cpu-ms/op")
		})
	}
}
