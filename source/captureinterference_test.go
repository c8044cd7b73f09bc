package source

import (
	"slices"
	"testing"

	"github.com/redoubt-dr/redoubt/internal/disk/capture/capturetest"
	"github.com/redoubt-dr/redoubt/internal/disk/trust"
)

func TestFullReadOfADoubtedDisk(t *testing.T) {
	for _, verified := range []bool{false, true} {
		withCaptureBed(t, &cutSite{}, func(b *captureBed) {
			b.vm.Touch("vdb")
			if verified {
				b.settle()
			}
			b.vm.LoseBitmaps()
			b.settle()
			if warning := b.group.VerifyStatus().Trust; (warning.State == trust.Damaged) == verified {
				b.Errorf("verified first: %v; the warning is %q", verified, warning)
			}
		})
	}
}

func TestEditsOfAStoppedVMAreBookmarked(t *testing.T) {
	withCaptureBed(t, &cutSite{}, func(b *captureBed) {
		expect := func(what string, want ...string) {
			b.settle()
			b.site.mu.Lock()
			defer b.site.mu.Unlock()
			if !slices.Equal(b.site.marks, want) {
				b.Errorf("%s: the bookmarks are %q", what, b.site.marks)
			}
		}
		b.write("vda", 0, 4096)
		expect("after a write by the guest")
		b.vm.SetFaults(capturetest.Faults{Edited: true})
		b.vm.LoseBitmaps()
		expect("after an edit that has changed no data")
		b.write("vda", 0, 4096)
		expect("after an edit", editsBookmark)
	})
}

// The next check comes only when the full read is over.
func TestDoubtDuringAFullRead(t *testing.T) {
	withCaptureBed(t, &cutSite{}, func(b *captureBed) {
		release, err := b.capturer().take(b.Context())
		b.must(err)
		b.vm.LoseBitmaps()
		err = b.capturer().pointInTurn(b.Context(), cutSteps{})
		b.vm.Touch("vdb")
		release()
		b.must(err)
		b.settle()
		if warning := b.group.VerifyStatus().Trust; warning.State != trust.Damaged {
			b.Errorf("the warning is %q", warning)
		}
	})
}

// A program that only opens and closes an image is no reason for damage, unless the disk is being compared.
func TestWeakSignDuringTheCopyAfterProtect(t *testing.T) {
	withCaptureBed(t, &cutSite{}, func(b *captureBed) {
		release, err := b.capturer().take(b.Context())
		b.must(err)
		defer release()
		b.must(b.group.putState(copyKey, copyState{Zeros: true}))
		b.must(b.capturer().verifySoon([]string{"vdb"}))
		if got := b.group.VerifyStatus().Trust; got.State != trust.InDoubt {
			b.Errorf("the trust is %+v", got)
		}
	})
}
