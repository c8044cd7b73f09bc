package systest

import (
	"crypto/sha256"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/demo/site"
	"github.com/redoubt-dr/redoubt/internal/testkit/oracle"
)

// Long sequential writes after a failover are stored only in the history at first. They outlast a crash
// of the serving node and the loss of another node, become local later, and reach the host.
func TestSequentialWritesSkipTheOverlay(t *testing.T) {
	if err := site.CanMount(); err != nil {
		t.Skip(err)
	}
	const size, piece = 64 << 20, 512 << 10
	bed := newBedWith(t, site.Options{SiteFlush: true}, oracle.DefaultMix(), redoubt.Disk{ID: 1, Name: "a", Size: size})
	last := bed.safe()
	// A small file system gets a small journal, for which even a busy machine writes fast enough to make a burst.
	bed.onOwnDiskOf(bed.site.Targets[0], 5<<30)
	bed.must(bed.site.Targets[0].Start())
	bed.healthIs(bed.site.Targets[0], "Normal", "")
	bed.failover(bed.site.Targets[0], last)
	b := &productionBed{abroad: &abroad{bed: bed, prod: bed.site.Targets[0]}}
	b.reversed()
	b.awaitStandby()
	b.hydrated(b.prod, "a complete copy", (*adminv1.Hydration).GetComplete)

	awaitNone := func(bytes func(*adminv1.GroupFigures) uint64) {
		b.wait(b.prod, "the end of the backlog", func(_ *adminv1.GetStatusResponse, g *adminv1.Group) error {
			if left := bytes(g.GetFigures()); left > 0 {
				return fmt.Errorf("%d bytes are left", left)
			}
			return nil
		})
	}
	disk, random := make([]byte, size), rand.NewChaCha8([32]byte{1})
	overwrite := func() (skipped bool) {
		_, _ = random.Read(disk)
		c := b.connect(b.prod)
		for off := uint64(0); off < size; off += piece {
			b.must(c.WriteAt(disk[off:off+piece], off))
		}
		b.must(c.Sync())
		b.must(c.Close())
		awaitNone((*adminv1.GroupFigures).GetUnappliedBytes)
		return b.hydration(b.prod).DoneBytes < size/2
	}
	check := func(n *site.Node) {
		t.Helper()
		if b.hash(b.served(n)) != fmt.Sprintf("%x", sha256.Sum256(disk)) {
			t.Fatalf("the disk on %s differs from what was written", n.Name)
		}
	}

	b.until(overwrite)
	awaitNone((*adminv1.GroupFigures).GetUnsyncedBytes) // Otherwise the journal would replay them.
	for _, n := range b.otherNodes() {
		n.Kill() // or one would take over
	}
	b.prod.Kill()
	b.must(b.prod.Start())
	b.must(b.otherNodes()[0].Start())
	check(b.prod)
	if overwrite() {
		t.Error("writes were skipped while a node was down")
	}

	b.must(b.otherNodes()[1].Start())
	b.awaitStandby()
	b.until(overwrite)
	b.hydrated(b.prod, "the skipped blocks", (*adminv1.Hydration).GetComplete)
	b.must(b.site.Call(b.ctx, b.prod, nil, "failback", groupName))
	check(b.site.Source)
}
