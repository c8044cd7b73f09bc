package source

import (
	"testing"

	"github.com/redoubt-dr/redoubt/internal/states"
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
			if warning := b.group.verify.doubt(); states.IsDamage(warning) == verified {
				b.Errorf("verified first: %v; the warning is %q", verified, warning)
			}
		})
	}
}
