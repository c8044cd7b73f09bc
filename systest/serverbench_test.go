package systest

import (
	"flag"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt/bench/stats"
	"github.com/redoubt-dr/redoubt/systest/serverbed"
)

var (
	serverRounds = flag.Int("server.rounds", 1, "rounds of load in TestServerBenchmark; 0 measures only the idle server")
	serverLoad   = flag.String("server.load", "-block 16384 -pause 20ms", "flags of \"scribe load\" in TestServerBenchmark")
)

// TestServerBenchmark prints what protection costs a server. No figure fails it.
func TestServerBenchmark(t *testing.T) {
	b := newServerBedOn(t, "6.1", false, 2)
	b.step("idle without a group", func() {
		time.Sleep(2 * benchInterval) // the daemon has just started
		b.measureIdle()
	})
	b.step("protect", func() {
		b.sh("systemctl stop postgresql && redoubt server protect --no-fix --interval " + benchInterval.String())
		b.awaitPoint()
		b.atSite("verify", serverName)
	})
	t.Logf("an emulated server with two processors, so the figures are only indicative; interval %s", benchInterval)
	b.step("idle", func() {
		b.must(b.fallsSilent())
		b.measureIdle()
	})
	if *serverRounds > 0 {
		b.step("load", b.measureLoad)
	}
}

func (b *serverBed) measureIdle() {
	const (
		period       = 6 * benchInterval
		microseconds = `awk '/^usage_usec/ { print $2 }' /sys/fs/cgroup/system.slice/redoubtd.service/cpu.stat`
	)
	cpu := b.number(microseconds)
	before, _ := b.computer.Traffic()
	time.Sleep(period)
	after, _ := b.computer.Traffic()
	b.Logf("redoubtd uses %.2f %% of an emulated core, and sends %.0f bytes/s",
		100*float64(b.number(microseconds)-cpu)/float64(period.Microseconds()), float64(after-before)/period.Seconds())
}

// measureLoad runs the load with and without protection in turn. Without it, the tracker is unloaded too.
func (b *serverBed) measureLoad() {
	run := func() (written, kibPerSecond float64) {
		out := b.sh(fmt.Sprintf("scribe load -disk %s %s -warm-up %s -for %s", serverbed.RawVolume, *serverLoad, benchInterval, 3*benchInterval))
		_, err := fmt.Sscan(out, &written, &kibPerSecond)
		b.must(err)
		return written, kibPerSecond / 1024
	}
	var plain, protected, ratio, lag, shipped []float64
	for range *serverRounds {
		b.sh("systemctl start redoubtd")
		b.must(b.fallsSilent())
		before, _ := b.computer.Traffic()
		behind, finish := time.Since(b.serverTime()), b.watchRPO()
		written, with := run()
		lag = append(lag, (finish() - behind).Seconds())
		after, _ := b.computer.Traffic()
		b.must(b.comparePoint())

		b.sh(unloadTracker)
		_, without := run()
		plain, protected, ratio = append(plain, without), append(protected, with), append(ratio, with/without)
		shipped = append(shipped, float64(after-before)/written)
	}
	b.Logf("random incompressible writes (%s); median (least to most) of %d rounds", *serverLoad, *serverRounds)
	report := func(name string, vs []float64) {
		b.Logf("%-26s %.2f (%.2f to %.2f)", name, stats.Median(vs), slices.Min(vs), slices.Max(vs))
	}
	report("unprotected, KiB/s", plain)
	report("protected, KiB/s", protected)
	report("protected / unprotected", ratio)
	report("worst lag, s", lag)
	report("Ethernet bytes / changed", shipped)
}
