package systest

import (
	"testing"

	"github.com/redoubt-dr/redoubt"
)

// The journal gives up the last writes of a disk, and that it has left. These writes never arrive,
// so the first point behind the gap must not have the disk.
func TestADiskLeavesBeforeTheGapEnds(t *testing.T) {
	b := newOverflowBed(t)
	src, tgt := b.site.Source, b.site.Targets[0]
	last := b.safe()
	for _, n := range b.site.Targets {
		n.Kill()
	}
	b.put(b.source("b"), noise(b, 4096), 0)
	b.atHost("disk", "remove", groupName, "b")
	for b.sourceGroup().GetOverflow() == nil {
		b.put(b.source("a"), noise(b, 256<<10), 0)
	}
	b.startTargets()
	b.disksAre(tgt, "a")
	s := b.shoot(src)
	b.inStateAt(tgt, "Protected")
	s.at = redoubt.Position{Epoch: last.Epoch, LSN: redoubt.LSN(b.pointsOf(tgt).Gaps[0].WholeLsn)}
	b.opens(tgt, s)
}
