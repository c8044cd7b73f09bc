package target

import (
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/seeded"
	"github.com/redoubt-dr/redoubt/target/shards"
)

// Shards that have vanished without the catalog's knowledge rule out exactly the points that need them.
func TestReadCheckAsksForShards(t *testing.T) {
	s := newSiteWith(t, 3, func(o *Options) { o.Tick = 2 * time.Second }) // A repair sweep would record the loss.
	src := newSource(t, s, seeded.Rand(t))
	stop := src.run()
	src.copyAll()
	src.shipped()
	write := func(off uint64) redoubt.Position {
		data := make([]byte, 512)
		data[0] = 1
		src.add(redoubt.Write{Disk: src.disks[0].ID, Kind: redoubt.KindWrite, Extent: redoubt.Extent{Off: off, Len: 512}, Data: data, CRC: redoubt.Checksum(data)})
		src.shipped()
		return src.j.Head()
	}
	before, damaged, later, overwritten := write(0), write(128<<10), write(0), write(128<<10)
	s.whole(src.group)
	_ = stop()
	store := s.nodes[0].store
	g, err := store.History().CurrentGroup(t.Context(), src.group)
	noErr(t, err)
	sg, _ := store.catalog.FindSegment(g.ID, damaged.Epoch, damaged.LSN)
	for _, h := range s.nodes[1:] {
		for i := range sg.Nodes {
			noErr(t, h.store.log.Forget(shards.ID(shards.SeriesOf(&g, 1), &sg, i)))
		}
	}

	check := store.ReadCheck(g)
	isErr(t, check.checkPosition(t.Context(), later), shards.ErrMissing)
	noErr(t, check.checkPosition(t.Context(), overwritten))
	if p, _, ok := check.Newest(t.Context(), later); !ok || p != before {
		t.Errorf("the newest readable point is %s (%v), want %s", p, ok, before)
	}
	check.Limit = time.Nanosecond
	isErr(t, check.checkPosition(t.Context(), later), ErrCheckUnfinished)
}
