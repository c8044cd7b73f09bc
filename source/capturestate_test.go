package source

import (
	"errors"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/disk/capture/capturetest"
)

// cutWith takes one cut that has these faults, and must not become a point.
func (b *captureBed) cutWith(f capturetest.Faults) error {
	b.Helper()
	b.vm.SetFaults(f)
	defer b.vm.SetFaults(capturetest.Faults{})
	err := b.capturer().point(b.Context(), cutSteps{})
	if err == nil {
		b.Fatal("the cut has become a point")
	}
	return err
}

func TestComparisonContinuesAfterARestart(t *testing.T) {
	withCaptureBed(t, &cutSite{}, func(b *captureBed) {
		whole := b.expectShipped(0, b.vm.LoseBitmaps)
		read := b.expectShipped(3*4096, func() {
			b.write("vda", 1<<20, 4096) // found, but still pending at the restart
			b.write("vdb", 1<<20, 4096)
			b.vm.LoseBitmaps()
			if err := b.cutWith(capturetest.Faults{YieldAfter: 1}); !errors.Is(err, errUnfinished) {
				b.Fatal(err)
			}
			b.stop()
			b.write("vda", 0, 4096) // behind the comparison
			b.start()
		})
		if read > whole+whole/4 {
			b.Errorf("%d bytes were read, and one comparison reads %d", read, whole)
		}
	})
}

func TestCutWithWrongReadsIsRepeated(t *testing.T) {
	withCaptureBed(t, &cutSite{}, func(b *captureBed) {
		before := b.vm.Stats().Read
		b.write("vda", 0, 4096)
		_ = b.cutWith(capturetest.Faults{WrongReads: true})
		b.settle()
		if read := b.vm.Stats().Read - before; read != 2*4096 {
			b.Errorf("%d bytes were read", read)
		}

		// No bitmap has the blocks that a comparison journals.
		b.write("vda", 1<<20, 4096)
		b.write("vdb", 1<<20, 4096)
		b.vm.LoseBitmaps()
		_ = b.cutWith(capturetest.Faults{YieldAfter: 1})
		_ = b.cutWith(capturetest.Faults{WrongReads: true})
		b.stop()
		b.start()
		b.settle()
	})
}

func TestProgressOfAnotherHostNeedsItsCutAtTheSite(t *testing.T) {
	withCaptureBed(t, &cutSite{}, func(b *captureBed) {
		value, sending := b.group.CaptureProgress()
		if value == nil || sending {
			b.Fatalf("the progress is %s, and sending is %t", value, sending)
		}
		b.stop()
		b.cfg.CaptureProgress = func(redoubt.GroupID) []byte { return value }
		b.start()
		saved, _, err := loadState[captureState](b.group.core, captureKey)
		b.must(err)
		for base, want := range map[redoubt.Position]string{{Epoch: 1, LSN: saved.LSN}: saved.Cut, {Epoch: 1, LSN: saved.LSN - 1}: "", {Epoch: 2, LSN: saved.LSN}: ""} {
			got, err := b.capturer().inheritProgress(base.Epoch+1, &resyncState{Epoch: base.Epoch + 1, Base: base})
			if err != nil || got.Cut != want {
				b.Errorf("an epoch that begins at %s continues from %q, want %q; error: %v", base, got.Cut, want, err)
			}
		}
		b.network.Cut("host1", "site")
		time.Sleep(20 * cutEvery)
		if value, _ := b.group.CaptureProgress(); value != nil {
			b.Error("a host that does not replicate reports its progress")
		}
	})
}
