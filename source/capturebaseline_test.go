package source

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/disk/capture/capturetest"
	"github.com/redoubt-dr/redoubt/ship"
)

func TestKeepTracking(t *testing.T) {
	withCaptureBed(t, &cutSite{}, func(b *captureBed) {
		p := Premises{b.group}
		restartQEMU := func(meanwhile func(), undisturbed bool) {
			b.must(p.KeepTracking(b.Context(), func() error {
				b.vm.LoseBitmaps()
				meanwhile()
				return nil
			}, func() bool { return undisturbed }))
		}
		write := func() { b.write("vda", 0, 4096) }

		b.Log("a write that was not read, a guest that ran, and a disk that grew")
		b.expectShipped(4096, func() { write(); restartQEMU(func() {}, true) })
		b.expectShipped(4096, func() { restartQEMU(write, false) })
		restartQEMU(func() { b.vm.Resize("vdb", 9<<20) }, true)
		b.settle()

		read := b.expectShipped(4096, func() {
			write()
			p.ReadChanges(b.Context())
			restartQEMU(func() {}, true)
			b.stop()
			b.start()
		})
		if read != 4096 {
			b.Errorf("%d bytes were read, want only the last write", read)
		}
	})
}

func (b *captureBed) readAhead(job uint64) error {
	for {
		if done, err := b.group.kind.readAhead(b.Context(), job); done {
			return err
		}
		b.must(uptime.Sleep(b.Context(), lookAgain))
	}
}

func TestPlannedFailoverSparesAnotherProgramsJob(t *testing.T) {
	withCaptureBed(t, &cutSite{}, func(b *captureBed) {
		b.vm.SetFaults(capturetest.Faults{Backup: true})
		b.write("vda", 0, 4096)
		if b.readAhead(1) == nil {
			b.Error("the VM may be shut down during a backup")
		}
		time.AfterFunc(busyWait/2, func() { b.vm.SetFaults(capturetest.Faults{}) })
		b.must(b.readAhead(2))
	})
}

func TestComparisonPrecedesTheShutdown(t *testing.T) {
	withCaptureBed(t, &cutSite{}, func(b *captureBed) {
		b.vm.SetFaults(capturetest.Faults{YieldAfter: 1})
		b.vm.LoseBitmaps()
		b.must(b.readAhead(1))
		if read := b.expectShipped(0, b.vm.Stop); read > 0 {
			b.Errorf("%d bytes were read after the shutdown", read)
		}
	})
}

func TestProofIsTheBaseline(t *testing.T) {
	for name, afterProof := range map[string]func(*captureBed, *ship.Welcome){
		"proven":       func(*captureBed, *ship.Welcome) {},
		"unproven":     func(b *captureBed, _ *ship.Welcome) { b.must(b.capturer().reopenStorage()) },
		"interference": func(b *captureBed, _ *ship.Welcome) { b.vm.Interfere("vda", []byte{1}, 0) },
		"extra disk":   func(_ *captureBed, w *ship.Welcome) { w.Disks = w.Disks[1:] },
		"earlier fork": func(_ *captureBed, w *ship.Welcome) { w.Lineage[1].At-- },
	} {
		t.Run(name, func(t *testing.T) {
			withCaptureBed(t, &cutSite{}, func(b *captureBed) {
				synctest.Wait()
				b.vm.Stop()
				b.must(b.capturer().beginApplying())
				b.must(b.group.verify.beginProof()())
				w := ship.Welcome{Epoch: 2, Disks: b.group.Disks(), Lineage: redoubt.Lineage{{Epoch: 1}, {Epoch: 2, Parent: 1, At: b.group.journal.Head().LSN}}}
				afterProof(b, &w)
				b.must(b.group.kind.failBack(b.Context(), w))
				saved, _, err := loadState[captureState](b.group.core, captureKey)
				b.must(err)
				if got := saved.Epoch == 2 && b.vm.Unchanged(b.Context(), saved.Cut, b.capturer().names()); got != (name == "proven") {
					b.Errorf("the new epoch continues from a cut: %v", got)
				}
			})
		})
	}
}
