package target

import (
	"bytes"
	"context"
	"testing"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/seeded"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/target/segment"
)

// Small reads fetch little more than they need, and are right whatever happens to one node.
func TestSmallReads(t *testing.T) {
	const block, small = 256 << 10, 4096
	rng, fs := seeded.Rand(t), &countingFS{FS: vfs.OS}
	s := newSiteWith(t, 3, func(o *Options) { o.FS, o.CacheBytes = fs, 1 })
	src := newSource(t, s, rng)
	src.maxDelta = 4 << 20
	clear(src.now[1]) // only the first disk is read
	want := src.now[0]
	for i := range want {
		want[i] = byte(rng.Uint32())
	}
	for _, d := range src.disks {
		for off := uint64(0); off < d.Size; off += block {
			src.add(redoubt.Write{Disk: d.ID, Kind: redoubt.KindCopy, Extent: redoubt.Extent{Off: off, Len: block}})
		}
	}
	for i := range 8 { // short writes, which share a block
		data := want[(20+2*i)*small:][:small]
		data[0]++
		src.add(redoubt.Write{Disk: 1, Kind: redoubt.KindWrite, Extent: redoubt.Extent{Off: uint64(20+2*i) * small, Len: small}, Data: bytes.Clone(data), CRC: redoubt.Checksum(data)})
	}
	src.add(redoubt.Write{Kind: redoubt.KindBaseline})
	stop := src.run()
	src.shipped()
	noErr(t, stopped(stop()))
	s.whole(src.group)

	// readAll reads the disk in an order that is no sequence, and returns how much that fetched.
	readAll := func(h *host) int64 {
		t.Helper()
		v, err := h.store.View(t.Context(), src.group, src.j.Head())
		noErr(t, err)
		defer v.Close()
		before, p := fs.read.Load(), make([]byte, small)
		for off := len(want) - small; off >= 0; off -= small {
			noErr(t, v.ReadAt(1, p, uint64(off)))
			if !bytes.Equal(p, want[off:][:small]) {
				t.Fatalf("%s returns wrong bytes at %d", h.id, off)
			}
		}
		return fs.read.Load() - before
	}
	if n := readAll(s.nodes[0]); n > 4*int64(len(want)) {
		t.Errorf("reading %d bytes fetched %d", len(want), n)
	}

	// The node with the first data shard of the largest segment.
	var victim *host
	var shard segment.Info
	var others []*host
	for _, h := range s.nodes {
		noErr(t, h.store.log.Each(func(i segment.Info) bool {
			if i.Shard == 0 && i.ShardLen > shard.ShardLen {
				victim, shard = h, i
			}
			return true
		}))
	}
	for _, h := range s.nodes {
		if h != victim {
			others = append(others, h)
		}
	}
	log := victim.store.log

	t.Log("a flipped bit is repaired")
	victim.flip(t, func(i segment.Info) bool { return i.ID == shard.ID })
	readAll(s.nodes[0])
	s.eventually("the shard is rebuilt", func() bool { return victim.store.Stats().Repair.Repaired > 0 })
	s.whole(src.group)

	t.Log("a shard was wrong before its chunks were summed")
	head, err := log.ReadHead(shard.ID)
	noErr(t, err)
	data, err := log.ReadRange(shard.ID, 0, shard.ShardLen)
	noErr(t, err)
	data[len(data)/2]++
	noErr(t, log.Forget(shard.ID))
	noErr(t, log.Put(context.Background(), &segment.Shard{ID: shard.ID, K: shard.K, M: shard.M, Size: shard.Size, Head: head, Data: data}))
	readAll(s.nodes[0]) // which knows the right sums
	readAll(s.nodes[1]) // which asks for them now

	t.Log("a node is down")
	victim.stop()
	readAll(others[0])
}
