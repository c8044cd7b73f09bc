package source

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/disk/capture"
	"github.com/redoubt-dr/redoubt/internal/disk/capture/capturetest"
	"github.com/redoubt-dr/redoubt/ship"
)

// slowTenant is a VM that is gone once it is off, and whose cuts say whether it is.
type slowTenant struct{ vmTenant }

func (t slowTenant) Leave(uint64) (bool, error) { return !t.Running(), nil }

type offCut struct{ capture.Cut }

func (offCut) Stopped() {}

func (t slowTenant) Cut(ctx context.Context, since string, disks []string) (capture.Cut, error) {
	cut, err := t.Machine.Cut(ctx, since, disks)
	if err == nil && !t.Running() {
		cut = offCut{cut}
	}
	return cut, err
}

// fillAndLimit fills both disks, and restarts the host so that comparing them takes 16 seconds.
func (b *captureBed) fillAndLimit(tenant Tenant) {
	b.stop()
	b.cfg.Groups[0].CompareRate = 1 << 20
	b.cfg.Tenant = func(redoubt.GroupID, Premises) Tenant { return tenant }
	b.write("vda", 0, 8<<20)
	b.write("vdb", 0, 8<<20)
	b.start()
	b.settle()
}

func TestComparisonIsUnlimitedWhileTheVMIsDown(t *testing.T) {
	withCaptureBed(t, &cutSite{}, func(b *captureBed) {
		expect := func(when string, unlimited bool) {
			b.vm.SetFaults(capturetest.Faults{YieldAfter: 4})
			b.vm.LoseBitmaps()
			began := time.Now()
			b.must(b.capturer().cutUntilPoint(b.Context(), neverGiveUp))
			if took, urgent := time.Since(began), b.site.urgent.Load(); took < cutRest != unlimited || urgent != unlimited {
				b.Errorf("%s, the comparison took %s; urgent at the site: %v", when, took, urgent)
			}
			b.vm.SetFaults(capturetest.Faults{})
			b.settle()
		}
		b.fillAndLimit(slowTenant{vmTenant{Machine: b.vm}})
		b.vm.Stop()
		expect("while the VM is off", true)
		b.must(b.vm.Start())
		expect("while the VM runs", false)

		b.fillAndLimit(vmTenant{Machine: b.vm}) // which is gone while its QEMU still runs
		p := &planned{stopper: b.group.stopper, verify: b.group.verify}
		p.catchUp(b.Context(), &ship.JobOrder{ID: 1})
		expect("in a planned failover", true)
		p.act(b.Context(), nil)
		expect("after a cancelled failover", false)
	})
}

func TestComparisonShowsItsRemainingTime(t *testing.T) {
	withCaptureBed(t, &cutSite{}, func(b *captureBed) {
		b.fillAndLimit(vmTenant{Machine: b.vm})
		b.vm.LoseBitmaps()
		time.Sleep(2*cutEvery + time.Second/2)
		scan, line, began := b.site.scan.Load(), b.group.kind.backlog().activity, time.Now()
		if scan == nil || scan.Done == 0 || scan.Total != 16<<20 || !strings.HasSuffix(line, "s left") {
			b.Fatalf("the site has heard %+v, and a failover would show %q", scan, line)
		}
		b.must(b.capturer().cutUntilPoint(b.Context(), neverGiveUp))
		if took := time.Since(began); (scan.Remaining - took).Abs() > 3*time.Second {
			b.Errorf("%s were expected to remain, but the rest took %s", scan.Remaining, took)
		}
		if b.settle(); *b.site.scan.Load() != (ship.Scan{}) {
			b.Errorf("after the comparison, the site still shows %+v", b.site.scan.Load())
		}
	})
}

func TestDowntimeCountsFromTheShutdownAcrossARestart(t *testing.T) {
	withCaptureBed(t, &cutSite{}, func(b *captureBed) {
		b.cfg.Tenant = func(redoubt.GroupID, Premises) Tenant { return slowTenant{vmTenant{Machine: b.vm}} }
		order := &ship.JobOrder{ID: 1}
		askAfterRestart := func() (at time.Time) {
			b.stop()
			b.start()
			b.settle()
			at = time.Now()
			(&planned{stopper: b.group.stopper, verify: b.group.verify, leaving: order.ID}).catchUp(b.Context(), order)
			return at
		}
		asked := askAfterRestart()
		askAfterRestart()
		b.vm.Stop()
		off := askAfterRestart()
		r, err := b.group.kind.stop(b.Context(), order)
		b.must(err)
		e, err := b.group.EstimateFailover(b.Context(), false)
		b.must(err)
		if down := time.Duration(r.Down); down != time.Since(asked) || e.Shutdown != off.Sub(asked) {
			b.Errorf("down for %s with a shutdown of %s, want %s and %s", down, e.Shutdown, time.Since(asked), off.Sub(asked))
		}
	})
}

func TestEstimateOfTheLastRead(t *testing.T) {
	withCaptureBed(t, &cutSite{readTime: 200 * time.Millisecond}, func(b *captureBed) {
		estimate := func(fullRead bool) Estimate {
			e, err := b.group.EstimateFailover(b.Context(), fullRead)
			b.must(err)
			return e
		}
		b.vm.Resize("vda", 192<<20)
		b.vm.SetFaults(capturetest.Faults{Delay: time.Second})
		b.settle()
		for off := uint64(16 << 20); off < 192<<20; off += 16 << 20 {
			b.write("vda", off, 1<<20)
		}
		b.settle()
		if e := estimate(false); e.Read != 0 {
			b.Errorf("an idle VM: %+v", e)
		}
		b.write("vda", 1<<20, 8192)
		b.must(b.capturer().cutUntilPoint(b.Context(), neverGiveUp))
		if e := estimate(false); e.Read != 8192 || e.Send != 8192 || e.Transfer < 2*time.Second {
			b.Errorf("the last changes: %+v", e)
		}
		b.vm.SetFaults(capturetest.Faults{})
		b.settle()

		before := b.vm.Stats().Read
		estimate(true)
		e := estimate(true)
		if tried := b.vm.Stats().Read - before; e.Read != 13<<20 || tried > e.Read/2 {
			b.Errorf("two estimates of a full read have read %d bytes: %+v", tried, e)
		}
		b.group.tenantGone.Store(true)
		b.vm.LoseBitmaps()
		began := time.Now()
		b.must(b.capturer().cutUntilPoint(b.Context(), neverGiveUp))
		if took := time.Since(began); (e.Transfer - took).Abs() > took/4 {
			b.Errorf("the estimate was %s, and the full read took %s", e.Transfer, took)
		}
	})
}
