package target

import (
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/seeded"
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

func TestHiddenProductionIsReported(t *testing.T) {
	s := newSiteWith(t, 3, func(o *Options) { o.Tick = time.Hour }) // nothing repairs it in the background
	src := newSource(t, s, seeded.Rand(t))
	stop := src.run()
	src.copyAll()
	src.shipped()
	noErr(t, stopped(stop()))
	h := s.owner(src.group)
	propose := func(c catalog.Command) catalog.Group {
		v, err := h.node.Propose(t.Context(), c)
		noErr(t, err)
		noErr(t, h.store.NoNewPoints(src.group))
		return v.(catalog.Group)
	}
	propose(catalog.Operate{Group: src.group, Epoch: 1, Op: catalog.OpUnprotect})
	g := propose(catalog.Operate{Group: src.group, Epoch: 1, Op: catalog.OpProtect})
	g = propose(catalog.Promote{Group: g.ID, Kind: catalog.PromoteUnplanned, Point: g.Committed, NewEpoch: 3, Writer: catalog.TargetWriter(h.id)})
	next := g.Committed.LSN + 1
	_, err := h.node.Propose(t.Context(), catalog.CommitSegments{Batches: []catalog.SegmentBatch{{Group: g.ID, Epoch: 3, OwnerTerm: g.OwnerTerm, Segments: []catalog.Segment{{
		Epoch: 3, First: next, Last: next, Size: 100, HeadLen: 10, ShardSize: 50, K: 2, M: 1, Nodes: []redoubt.NodeID{"n1", "n2", "n3"}, Stored: 7}}}}})
	noErr(t, err)
	isErr(t, h.store.NoNewPoints(g.ID), redoubt.ErrState)
	noErr(t, h.store.RevealProduction(t.Context(), &g))
	noErr(t, h.store.NoNewPoints(g.ID))
}
