package source

import (
	"testing"

	"github.com/redoubt-dr/redoubt/internal/disk/trust"
)

// The end of a failback is repeated after an error, and the VM then starts on what its definition names.
func TestImageReplacedAfterTheProof(t *testing.T) {
	withCaptureBed(t, &cutSite{}, func(b *captureBed) {
		b.vm.Stop()
		b.must(b.capturer().beginApplying())
		b.vm.Replace("vda")
		_ = b.capturer().endApplying()
		b.must(b.capturer().endApplying())
		b.settle()
		if got := b.group.verify.status().Trust; got.State != trust.Damaged {
			b.Errorf("the warning is %q", got)
		}
	})
}

// A failback without a proof must not forget what an earlier comparison has stumbled over.
func TestImageReplacedBeforeReopening(t *testing.T) {
	withCaptureBed(t, &cutSite{}, func(b *captureBed) {
		b.vm.Stop()
		b.must(b.capturer().beginApplying())
		b.vm.Replace("vda")
		b.must(b.capturer().reopenStorage())
		if !b.group.DiskInDoubt("vda") {
			b.Error("the replaced disk is not in doubt")
		}
		b.must(b.capturer().endApplying())
	})
}

func TestProofEndsOnlyEarlierDoubts(t *testing.T) {
	withCaptureBed(t, &cutSite{}, func(b *captureBed) {
		b.vm.Stop()
		b.must(b.capturer().beginApplying())
		for _, changedAgain := range []bool{true, false} {
			b.must(b.capturer().doubtStorage("changed", "vda"))
			proven := b.group.verify.beginProof()
			if changedAgain {
				b.must(b.capturer().doubtStorage("changed again", "vda"))
			}
			b.must(proven())
			if got := b.group.DiskInDoubt("vda"); got != changedAgain {
				b.Errorf("changed during the proof: %v; in doubt: %v", changedAgain, got)
			}
		}
		b.must(b.capturer().endApplying())
	})
}
