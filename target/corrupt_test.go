package target

import (
	"errors"
	"iter"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/seeded"
	"github.com/redoubt-dr/redoubt/target/index"
	"github.com/redoubt-dr/redoubt/target/segment"
	"github.com/redoubt-dr/redoubt/target/shards"
)

// flip changes one bit in each shard that pick chooses, in the host's log.
func (h *host) flip(t *testing.T, pick func(segment.Info) bool) (n int) {
	t.Helper()
	return h.flipAt(t, 50, pick)
}

// flipAt is flip for the bit after so many percent of the shard.
func (h *host) flipAt(t *testing.T, percent int64, pick func(segment.Info) bool) (n int) {
	t.Helper()
	h.store.log.Each(func(i segment.Info) bool {
		if !pick(i) || i.ShardLen == 0 {
			return true
		}
		name := filepath.Join(h.dir, "shards", fileOf(i.File))
		f, err := os.OpenFile(name, os.O_RDWR, 0)
		noErr(t, err)
		defer f.Close()
		// The shard's bytes lie behind its header and head.
		at := i.Offset + headerOf(i) + int64(i.HeadLen) + int64(i.ShardLen)*percent/100
		b := make([]byte, 1)
		_, err = f.ReadAt(b, at)
		noErr(t, err)
		b[0] ^= 0x10
		_, err = f.WriteAt(b, at)
		noErr(t, err)
		n++
		return true
	})
	return n
}

func fileOf(n uint64) string {
	const hex = "0123456789abcdef"
	b := []byte("0000000000000000")
	for i := 15; n > 0; i, n = i-1, n>>4 {
		b[i] = hex[n&15]
	}
	return string(b) + ".shards"
}

// headerOf is the length of a record's header: see docs/internals/formats/shardlog.md.
func headerOf(i segment.Info) int64 {
	return 80 + int64(len(i.Group)) + int64(len(i.UUID)) + 4*((int64(i.ShardLen)+4095)/4096) + 4
}

// A rotten shard is never served, neither to a View nor to the decoder; reads
// succeed through the other shards, and the shard is built again. Two rotten
// shards of three are an error, never data.
func TestRot(t *testing.T) {
	rng := seeded.Rand(t)
	s := newSiteWith(t, 3, func(o *Options) { o.CacheBytes, o.HeadBytes = 1, 1 }) // what is in memory is not rotten
	src := newSource(t, s, rng)
	stop := src.run()
	src.copyAll()
	src.shipped()
	for range 5 {
		src.write(60)
		src.snap()
	}
	src.shipped()
	s.whole(src.group)
	noErr(t, stopped(stop()))
	any := func(segment.Info) bool { return true }

	victim := s.nodes[rng.IntN(3)]
	if n := victim.flip(t, any); n == 0 {
		t.Fatal("no shard to damage")
	}
	src.checkAll(1)
	src.checkAll(1)
	// A View does not read parity; this does what scrubbing will do.
	var stored []segment.Info
	victim.store.log.Each(func(i segment.Info) bool { stored = append(stored, i); return true })
	for _, i := range stored {
		// One that was read above is built again already, or not there yet.
		sr := index.Series{Group: i.ID.Group, UUID: i.ID.UUID, Epoch: i.ID.Epoch}
		sg, err := victim.store.shards.Segment(sr, i.ID.Ordinal)
		noErr(t, err)
		if _, err := victim.store.shards.ReadShard(t.Context(), sr, &sg, int(i.ID.Shard), 0, i.ShardLen); err != nil && !errors.Is(err, redoubt.ErrCorrupt) {
			isErr(t, err, redoubt.ErrNotFound)
		}
	}
	s.eventually("all rotten shards of "+string(victim.id)+" are built again", func() bool {
		ok, n := true, 0
		var ids []segment.ID
		victim.store.log.Each(func(i segment.Info) bool { ids = append(ids, i.ID); n++; return true })
		g, _ := victim.node.Catalog().Group(src.group)
		for _, id := range ids {
			ok = ok && victim.store.log.Check(id) == nil
		}
		return ok && uint64(n) == victim.node.Catalog().SegmentCount(src.group, g.Epoch)
	})
	if st := victim.store.Stats(); st.Shards.Rotten == 0 || st.Repair.Repaired == 0 {
		t.Errorf("rotten %d, repaired %d", st.Shards.Rotten, st.Repair.Repaired)
	}
	src.checkAll(1)

	// Now two of the three shards of every segment.
	s.nodes[0].flip(t, any)
	s.nodes[1].flip(t, any)
	wrong, errs := 0, 0
	for l, want := range src.snaps {
		for _, h := range s.nodes {
			v, err := h.store.View(t.Context(), src.group, redoubt.Position{Epoch: 1, LSN: l})
			noErr(t, err)
			for i, d := range src.disks {
				got := make([]byte, d.Size)
				switch err := v.ReadAt(d.ID, got, 0); {
				case err != nil:
					errs++
					if !errors.Is(err, redoubt.ErrCorrupt) && !errors.Is(err, redoubt.ErrUnavailable) && !errors.Is(err, redoubt.ErrNotFound) {
						t.Errorf("unexpected error: %v", err)
					}
				case redoubt.Checksum(got) != redoubt.Checksum(want[i]):
					wrong++
				}
			}
			v.Close()
		}
	}
	if wrong > 0 || errs == 0 {
		t.Fatalf("with two rotten shards of three: %d wrong reads, %d errors", wrong, errs)
	}
}

// Callers take ErrNotFound to mean that a recovery point was pruned, and skip the point.
func TestMissingShardsAreNotAMissingPoint(t *testing.T) {
	s := newSiteWith(t, 3, func(o *Options) { o.CacheBytes, o.HeadBytes = 1, 1 })
	src := newSource(t, s, seeded.Rand(t))
	stop := src.run()
	src.copyAll()
	src.shipped()
	s.whole(src.group)
	noErr(t, stopped(stop()))
	s.nodes[2].stop() // so that nothing can be rebuilt

	store := s.nodes[0].store
	var id segment.ID
	if err := store.log.Each(func(i segment.Info) bool { id = i.ID; return false }); err != nil {
		t.Fatal(err)
	}
	noErr(t, store.log.Delete(t.Context(), id))
	sr := index.Series{Group: id.Group, UUID: id.UUID, Epoch: id.Epoch}
	sg, err := store.shards.Segment(sr, id.Ordinal)
	noErr(t, err)
	_, err = store.shards.ReadRange(t.Context(), sr, &sg, 0, sg.Size, nil)
	if !errors.Is(err, redoubt.ErrUnavailable) || errors.Is(err, redoubt.ErrNotFound) {
		t.Fatalf("got %v, want only ErrUnavailable", err)
	}
}

// damagedSite returns three nodes with one large segment.
func damagedSite(t *testing.T) *feed {
	clk := &clock{}
	clk.set(day1())
	f := newFeed(t, newSiteAtWith(t, 3, clk.now, scrubbing), clk, seeded.Rand(t))
	f.baseline()
	f.s.whole(f.group)
	f.synced()
	return f
}

// holder returns the node of a shard of the first segment.
func (f *feed) holder(shard int) *host {
	id := f.s.up().node.Catalog().Segments(f.group, 1, 0, 1)[0].Nodes[shard]
	return f.s.nodes[slices.IndexFunc(f.s.nodes, func(h *host) bool { return h.id == id })]
}

// While a node is down, a damaged chunk on another costs only its stripe, and only until the node is back.
func TestDamageWhileANodeIsDown(t *testing.T) {
	f := damagedSite(t)
	f.st.Close()
	h, away := f.holder(0), f.holder(2)
	away.stop()
	h.flip(t, func(segment.Info) bool { return true })
	f.s.scrubbed(h)
	f.s.eventually("the damage is recorded", func() bool { return h.node.Catalog().Segments(f.group, 1, 0, 1)[0].Stored == 0b110 })
	g, _ := h.node.Catalog().Group(f.group)
	v, err := h.store.View(t.Context(), f.group, g.Committed)
	noErr(t, err)
	defer v.Close()
	failed := 0
	for off := uint64(0); off < f.disk.Size; off += 4 * feedBlock {
		write, check := redoubt.Extent{Off: off, Len: 4 * feedBlock}, h.store.ReadCheck(g)
		check.Ranges = func(redoubt.Disk) iter.Seq[redoubt.Extent] { return slices.Values([]redoubt.Extent{write}) }
		checkErr, readErr := check.Check(t.Context(), v), v.ReadThrough(1, make([]byte, write.Len), off)
		if (checkErr == nil) != (readErr == nil) {
			t.Errorf("%s: the check returns %v, and the read %v", write, checkErr, readErr)
		}
		if readErr == nil {
			continue
		}
		if failed++; !redoubt.IsUnreachable(readErr) {
			t.Errorf("%s: a client would not wait for the node that is down: %v", write, readErr)
		}
	}
	if failed < 1 || failed > 2 {
		t.Errorf("%d writes are unreadable, but a chunk holds parts of one or two", failed)
	}
	away.start()
	f.s.whole(f.group)
	f.synced()
	f.check(f.retained(), 1)
}

func TestPartlyLostShardMovesWithItsGoodParts(t *testing.T) {
	f := damagedSite(t)
	old, other := f.holder(0), f.holder(1)
	f.rot(0, old, other, f.holder(2))
	f.st.Close()
	g, _ := other.node.Catalog().Group(f.group)
	lost := func() []redoubt.Extent {
		sg := other.node.Catalog().Segments(f.group, 1, 0, 1)[0]
		loss, err := other.store.shards.LossBy(t.Context(), shards.SeriesOf(&g, 1), &sg, shards.Reachable)
		noErr(t, err)
		return loss.Ranges
	}
	next := f.s.add("next")
	noErr(t, other.store.ReplaceNode(t.Context(), old.id, next.id))
	f.s.eventually("the move", func() bool {
		sg := other.node.Catalog().Segments(f.group, 1, 0, 1)[0]
		return sg.Nodes[0] == next.id && sg.Stored == 0
	})
	old.stop()
	if got := lost(); len(got) != 2 || got[0].Len != 4096 || got[1].Len != 4096 {
		t.Errorf("%v are lost, want one chunk of each data shard", got)
	}
}
