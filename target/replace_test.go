package target

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/seeded"
	"github.com/redoubt-dr/redoubt/target/segment"
	"github.com/redoubt-dr/redoubt/target/shards"
)

// corruptHead damages the copy of a segment's head that is stored in front of the shard.
func (h *host) corruptHead(t *testing.T, ordinal uint64) {
	noErr(t, h.store.log.Each(func(i segment.Info) bool {
		if i.Ordinal == ordinal {
			file, err := os.OpenFile(filepath.Join(h.dir, "shards", fileOf(i.File)), os.O_WRONLY, 0)
			noErr(t, err)
			_, err = file.WriteAt([]byte("garbage"), i.Offset+headerOf(i))
			noErr(t, err)
			noErr(t, file.Close())
		}
		return true
	}))
}

func TestNodeWithLostSegmentsIsReplaced(t *testing.T) {
	clk, ctx := &clock{}, t.Context()
	clk.set(day1())
	s := newSiteWith(t, 1, func(o *Options) { scrubbing(o); o.Now = clk.now })
	f := newFeed(t, s, clk, seeded.Rand(t))
	old := f.owner
	f.baseline()
	first := redoubt.LSN(len(f.all))
	f.baseline()
	f.baseline()
	f.baseline()
	f.st.Close()

	// Segment 1 is lost before the new node joins, and segment 2 after it was copied there.
	f.rot(1, old) // first, or a repair of the head could replace the record while the bit is flipped
	old.corruptHead(t, 1)
	next := s.add("next")
	manifests := old.node.Catalog()
	copies := func() uint64 { return manifests.Segments(f.group, 1, 2, 1)[0].Stored }
	s.eventually("the copy", func() bool { return copies() == 0b11 })
	g, _ := manifests.Group(f.group)
	sr, lost := shards.SeriesOf(&g, 1), manifests.Segments(f.group, 1, 1, 2)
	old.flip(t, func(i segment.Info) bool { return i.Ordinal == 2 })
	next.flip(t, func(i segment.Info) bool { return i.Ordinal == 2 })
	s.scrubbed(next) // Its repair then finds the other copy corrupt.
	s.eventually("the loss", func() bool { return copies() == 0 })
	_, err := old.store.AcceptLoss(ctx, f.group)
	noErr(t, err)

	saved := &segment.Shard{ID: shards.ID(sr, &lost[0], 0), K: 1, Size: lost[0].Size}
	s.eventually("the repair of the head", func() bool {
		saved.Head, err = old.store.log.ReadHead(saved.ID)
		return err == nil
	})
	saved.Data, saved.Gaps, err = old.store.log.Salvage(saved.ID, 0, lost[0].ShardSize)
	noErr(t, err)
	noErr(t, old.store.log.Delete(ctx, saved.ID))
	isErr(t, old.store.ReplaceNode(ctx, old.id, next.id), shards.ErrMissing)
	noErr(t, old.store.log.Put(ctx, saved))

	noErr(t, old.store.ReplaceNode(ctx, old.id, next.id))
	s.eventually("the removal", next.node.Catalog().SingleNode)
	old.stop()
	next.stop()
	s.nodes = []*host{next}
	noErr(t, os.RemoveAll(filepath.Join(next.dir, "index")))
	next.start()
	noErr(t, next.node.Barrier(ctx))
	for _, sg := range lost {
		sg, _, err := next.store.shards.SegmentHead(ctx, sr, sg.Ordinal)
		noErr(t, err)
		loss, err := next.store.shards.LossBy(ctx, sr, &sg, shards.Verified)
		if err != nil || len(loss.Ranges) != 1 || loss.Ranges[0].Len != 4096 {
			t.Errorf("segment %d lacks %v, want only the damaged chunk: %v", sg.Ordinal, loss.Ranges, err)
		}
	}
	f.check([]redoubt.LSN{first, redoubt.LSN(len(f.all))}, 1)
	accepted, _ := next.store.AcceptedLoss(&g)
	if r := next.node.Catalog().Redundancy(f.group); accepted != 2 || r.Lost != 2 || r.Degraded != 2 {
		t.Errorf("%d losses are accepted, want both of %+v", accepted, r)
	}
}
