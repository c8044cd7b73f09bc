package target

import (
	"testing"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/seeded"
)

// The source's journal has copy records that were acknowledged, and the secondary does not have
// them, as after a restore. Shipping them again must not put later writes into older points.
func TestRepeatedCopyHidesPoints(t *testing.T) {
	s := newSite(t, 3)
	src := newSource(t, s, seeded.Rand(t))
	stop := src.run()
	src.copyAll()
	src.shipped()
	noErr(t, stopped(stop()))
	src.write(5)
	before := src.snap()
	src.add(redoubt.Write{Disk: 2, Kind: redoubt.KindCopy, Extent: redoubt.Extent{Len: src.disks[1].Size}})
	src.write(5)
	between := src.snap()
	src.write(50)
	head := src.snap()
	cursor, err := src.j.Cursor("store", 0)
	noErr(t, err)
	noErr(t, cursor.Ack(head))

	src.run()
	h := s.nodes[0]
	var g catalog.Group
	s.eventually("the commit", func() bool { g, _ = h.node.Catalog().Group(src.group); return g.Committed.LSN == head })
	isErr(t, h.store.History().Check(&g, redoubt.Position{Epoch: 1, LSN: between}), redoubt.ErrNotFound)
	for _, l := range []redoubt.LSN{before, head} {
		src.checkView(h, redoubt.Position{Epoch: 1, LSN: l}, src.snaps[l])
	}
	if g.State != catalog.StateProtected {
		t.Errorf("the group is %s", g.State)
	}
}
