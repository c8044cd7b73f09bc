package systest

import (
	"bytes"
	"flag"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/bench/stats"
	"github.com/redoubt-dr/redoubt/systest/virt"
)

var captureRounds = flag.Int("capture.rounds", 1, "rounds for each load in TestCaptureBenchmark")

const (
	benchInterval = 5 * time.Second
	benchDiskSize = 256 << 20
	twinName      = "unprotected"
)

// TestCaptureBenchmark prints what snapshot capture costs. No figure fails it. It is a test
// because its hosts and guests belong to one.
func TestCaptureBenchmark(t *testing.T) {
	b := newCaptureBed(t, 1, virt.Options{})
	for _, name := range []string{vmName, twinName} {
		image := b.newImage(name, "raw", make([]byte, benchDiskSize))
		b.images = append(b.images, image)
		b.at.Define(virt.Domain{Name: name, Guest: true, Disks: []virt.Disk{image}})
		b.at.Virsh("start", name)
	}
	b.at.AwaitGuest(vmName)
	b.on(b.at, "vm", "protect", vmName, "--capture", "snapshot", "--interval", benchInterval.String())
	b.at.AwaitGuest(twinName)
	t.Logf("%s, emulated guests with a raw disk of %d MiB, one node, interval %s; median (least to most) of %d rounds",
		strings.TrimSpace(b.at.Run("libvirtd", "--version")), benchDiskSize>>20, benchInterval, *captureRounds)
	b.measureCPU("idle during the first verification", 2*benchInterval)
	b.on(b.at, "verify", vmName)
	time.Sleep(32 * time.Second) // the guard exits 30 s after the last cut
	b.measureCPU("idle", 4*benchInterval)
	b.measureLoad("moderate load", "-block 16384 -pause 2ms")
	b.measureLoad("saturation", "-block 65536 -writers 4")
}

func (b *captureBed) measureCPU(title string, period time.Duration) {
	before := b.cpuSeconds()
	time.Sleep(period)
	after := b.cpuSeconds()
	for _, name := range slices.Sorted(maps.Keys(after)) {
		b.Logf("%s: %-26s %.2f %% of a core", title, name, 100*(after[name]-before[name])/period.Seconds())
	}
}

// cpuSeconds returns the processor time of each program on the host, with that of its ended children.
func (b *captureBed) cpuSeconds() map[string]float64 {
	seconds := map[string]float64{}
	for _, pid := range b.at.Processes() {
		stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
		if err != nil {
			continue // it has exited
		}
		fields := strings.Fields(string(stat))
		name := strings.Trim(fields[1], "()")
		argv, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
		if _, guest, ok := strings.Cut(string(argv), "guest="); ok {
			name = "QEMU of " + strings.Split(guest, ",")[0]
		} else if bytes.Contains(argv, []byte("--snapshot-guard")) {
			name = "redoubtd's guard"
		}
		for _, field := range fields[13:17] {
			var ticks float64
			_, err := fmt.Sscan(field, &ticks)
			b.must(err)
			seconds[name] += ticks / 100
		}
	}
	return seconds
}

// measureLoad runs a load in the unprotected and the protected guest in turn.
func (b *captureBed) measureLoad(title, flags string) {
	run := func(domain string, warmUp time.Duration) (written, mibPerSecond float64) {
		// Polling the agent would slow the guest down, so the load runs in the background.
		b.at.Shell(domain, fmt.Sprintf("rm -f /tmp/load; scribe load %s -warm-up %s -for %s >/tmp/load 2>&1 &", flags, warmUp, 2*benchInterval))
		time.Sleep(warmUp + 2*benchInterval)
		out := b.at.Shell(domain, "until [ -s /tmp/load ]; do sleep 0.1; done; cat /tmp/load")
		if _, err := fmt.Sscan(out, &written, &mibPerSecond); err != nil {
			b.Fatalf("the load in %s: %s", domain, out)
		}
		return written, mibPerSecond / (1 << 20)
	}
	var plain, protected, ratio, rpo, shipped []float64
	for range *captureRounds {
		_, without := run(twinName, time.Second)
		b.sent.Store(0)
		finish := b.watchRPO()
		written, with := run(vmName, benchInterval) // so that each measured cut has a full interval's changes
		rpo = append(rpo, finish().Seconds())
		plain, protected, ratio = append(plain, without), append(protected, with), append(ratio, with/without)
		shipped = append(shipped, float64(b.sent.Load())/written)
	}
	points := b.points()
	image, err := os.ReadFile(b.images[0].Path)
	if b.must(err); !bytes.Equal(b.readPoint(points[len(points)-1], "vda"), image) {
		b.Fatalf("%s: the newest point differs from the disk", title)
	}
	report := func(name string, vs []float64) {
		b.Logf("%s: %-26s %.2f (%.2f to %.2f)", title, name, stats.Median(vs), slices.Min(vs), slices.Max(vs))
	}
	report("unprotected, MiB/s", plain)
	report("protected, MiB/s", protected)
	report("protected / unprotected", ratio)
	report("worst RPO, s", rpo)
	report("bytes sent / written", shipped)
}

// watchRPO samples the age of the newest point at the secondary site. finish waits until all
// writes so far are in a point, and returns the greatest age.
func (b *bed) watchRPO() (finish func() time.Duration) {
	c, ended, done := b.dialNode(), make(chan time.Time, 1), make(chan error, 1)
	var worst time.Duration
	go func() {
		defer c.Close()
		for end := time.Now().Add(time.Hour); ; time.Sleep(100 * time.Millisecond) {
			r, err := c.ListPoints(b.ctx, &adminv1.ListPointsRequest{Group: b.site.Group, Limit: 1})
			newest := r.GetLatest().GetTime().AsTime()
			worst = max(worst, time.Since(newest))
			if len(ended) > 0 {
				end = <-ended
			}
			if err == nil && worst > capturePatience {
				err = fmt.Errorf("there has been no point since %s", newest)
			}
			if err != nil || newest.After(end) {
				done <- err
				return
			}
		}
	}()
	return func() time.Duration {
		ended <- time.Now()
		b.must(<-done)
		return worst
	}
}
