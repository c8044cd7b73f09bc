package target

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/seeded"
	"github.com/redoubt-dr/redoubt/target/segment"
	"github.com/redoubt-dr/redoubt/target/shards"
)

// readable reads each block of each retained point. It fails the test for wrong data, and returns
// whether the read has succeeded.
func (f *feed) readable() map[redoubt.LSN][]bool { return f.readableOf(f.retained()) }

func (f *feed) readableOf(kept []redoubt.LSN) map[redoubt.LSN][]bool {
	f.t.Helper()
	out, got := map[redoubt.LSN][]bool{}, make([]byte, feedBlock)
	f.model(func(l redoubt.LSN, by []redoubt.LSN, part []int) {
		if !slices.Contains(kept, l) {
			return
		}
		v, err := f.owner.store.View(f.t.Context(), f.group, f.position(l))
		if out[l] = make([]bool, feedBlocks); err != nil {
			return
		}
		defer v.Close()
		for i := range by {
			want := make([]byte, feedBlock)
			if by[i] != 0 {
				want = f.data(by[i], part[i])
			}
			if out[l][i] = v.ReadThrough(1, got, uint64(i)*feedBlock) == nil; out[l][i] && !bytes.Equal(got, want) {
				f.t.Fatalf("point %d: block %d is not what write %d put there", l, i, by[i])
			}
		}
	})
	return out
}

// checkPackChecksums checks that healing, which compares a host's data with the checksums in
// packs, would not take a good disk for a damaged one.
func (f *feed) checkPackChecksums() {
	f.t.Helper()
	g, _ := f.owner.node.Catalog().Group(f.group)
	for _, p := range f.packs() {
		head, _ := f.owner.store.shards.PackHead(f.t.Context(), &g, p.Ordinal)
		for i := 0; head != nil && i < len(head.Entries); i++ {
			e := &head.Entries[i]
			w, crc := f.all[e.LSN-1], uint32(0)
			for block := e.Extent.Off / feedBlock; e.HasData() && block < e.Extent.End()/feedBlock; block++ {
				crc = redoubt.ChecksumUpdate(crc, f.data(e.LSN, int(block)-w.at))
			}
			if e.CRC != 0 && e.CRC != crc {
				f.t.Errorf("pack %d has a wrong checksum for %s of write %d", p.Ordinal, e.Extent, e.LSN)
			}
		}
	}
}

// dropShards deletes shards of a segment, and tells the catalog.
func (f *feed) dropShards(e redoubt.Epoch, ordinal uint64, which ...int) {
	c := f.owner.node.Catalog()
	g, _ := c.Group(f.group)
	sg := c.Segments(f.group, e, ordinal, 1)[0]
	home := func(shard int) *host {
		return f.s.nodes[slices.IndexFunc(f.s.nodes, func(h *host) bool { return h.id == sg.Nodes[shard] })]
	}
	for _, shard := range which {
		noErr(f.t, home(shard).store.log.Delete(f.t.Context(), shards.ID(shards.SeriesOf(&g, e), &sg, shard)))
	}
	for _, shard := range which {
		ref := catalog.ShardRef{Group: f.group, Epoch: e, Ordinal: ordinal, Shard: uint8(shard)}
		_, err := home(shard).node.Propose(f.t.Context(), catalog.ReportShards{Node: sg.Nodes[shard], Lost: true, Shards: []catalog.ShardOf{{ShardRef: ref, CRC: sg.CRC}}})
		noErr(f.t, err)
	}
}

// Compaction gets past a loss, and changes neither what can be read nor what cannot.
func TestCompactionKeepsALossALoss(t *testing.T) {
	for name, c := range map[string]struct {
		nodes int
		lose  func(*feed)
	}{
		"a flipped bit":          {1, func(f *feed) { f.rot(2, f.owner) }},
		"two of three shards":    {3, func(f *feed) { f.dropShards(1, 2, 1, 2) }},
		"all data shards":        {3, func(f *feed) { f.dropShards(1, 2, 0, 1) }},
		"segments without heads": {1, func(f *feed) { f.dropShards(1, 2, 0); f.dropShards(1, 3, 0) }},
		"a flipped bit in a pack": {1, func(f *feed) {
			f.compact()
			g, _ := f.owner.node.Catalog().Group(f.group)
			p := slices.MaxFunc(f.packs(), func(a, b catalog.Pack) int { return int(a.Weight) - int(b.Weight) })
			f.owner.flip(f.t.(*testing.T), func(i segment.Info) bool { return i.Epoch == g.PackEpoch() && i.Ordinal == p.Ordinal })
			f.s.scrubbed(f.owner)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			clk, ctx := &clock{}, t.Context()
			clk.set(day1())
			f := newFeed(t, newSiteAtWith(t, c.nodes, clk.now, func(o *Options) { scrubbing(o); o.LogFileSize = 4 << 20 }), clk, seeded.Rand(t))
			f.policy(parsed(t, "every=2m,1m=3h"))
			f.baseline()
			clk.add(10 * time.Minute)
			for range 4 {
				f.burst(8, time.Minute) // Each write stays a point.
			}
			f.age(2)
			f.s.whole(f.group)
			c.lose(f)
			f.s.eventually("the loss", func() bool { return f.owner.node.Catalog().Redundancy(f.group).Lost > 0 })
			if h := f.owner; c.nodes == 1 { // The index may know what a head has listed.
				f.st.Close()
				h.stop()
				noErr(t, os.RemoveAll(filepath.Join(h.dir, "index")))
				h.start()
				f.s.eventually("a leader", func() bool { return h.node.Barrier(ctx) == nil })
				f.connect()
			}
			store, cat := f.owner.store, f.owner.node.Catalog()
			retain := func() {
				t.Helper()
				noErr(t, store.Retention().Retain(ctx, f.group))
				f.synced()
				f.logBytes()
			}
			// Only prune, so that the same points are read before and after.
			_, err := store.Retention().Begin(ctx, f.group)
			noErr(t, err)
			f.baseline()
			_, err = store.AcceptLoss(ctx, f.group)
			noErr(t, err)
			before, jobs := f.readable(), cat.Compaction(f.group).Jobs
			retain()
			failures := 0
			for point, after := range f.readable() {
				if !slices.Equal(after, before[point]) {
					t.Errorf("the readable blocks of point %d were\n%v, and are\n%v", point, before[point], after)
				}
				if slices.Contains(after, false) {
					failures++
				}
			}
			f.checkPackChecksums()
			g, _ := cat.Group(f.group)
			left, lost := len(cat.SegmentsLeft(f.group, 1, 0, 100)), cat.Redundancy(f.group).Lost
			if accepted, _ := store.AcceptedLoss(&g); left > 2 || cat.Compaction(f.group).Jobs == jobs || lost == 0 || failures == 0 || accepted != lost {
				t.Errorf("%d segments are left; %d packs are lost, %d of them accepted, and %d points lack data", left, lost, accepted, failures)
			}

			f.age(24)
			retain()
			if r := cat.Redundancy(f.group); r.Lost > 0 {
				t.Errorf("no point needs the %d lost packs", r.Lost)
			}
			f.check(f.retained(), 1)
		})
	}
}

// The disk of a removed node may still turn up, and is of use only with the shard that is left.
func TestCompactionAwaitsARemovedNode(t *testing.T) {
	f := compacting(t, nil)
	f.age(1)
	f.c.add(time.Minute)
	f.burst(1, 5*time.Minute)
	f.s.whole(f.group)
	f.st.Close()
	f.synced()
	h := f.owner
	for _, h := range f.s.nodes {
		h.stop()
	}
	noErr(t, cluster.Alone(filepath.Join(h.dir, "raft"), logger(t)))
	f.s.nodes = []*host{h}
	h.start()
	f.s.eventually("compaction", func() bool { return h.node.Barrier(t.Context()) == nil })
	f.connect()
	compacted := func() (uint64, time.Duration) {
		noErr(t, h.store.Retention().Retain(t.Context(), f.group))
		g, _ := h.node.Catalog().Group(f.group)
		return h.node.Catalog().Compaction(f.group).Segments, h.store.Retention().Backlog(&g)
	}
	f.c.add(time.Hour)
	if n, backlog := compacted(); n > 0 || backlog < time.Hour {
		t.Errorf("the newest point needs the lost segments, but %d were compacted, or the backlog is only %v", n, backlog)
	}
	f.baseline()
	if n, backlog := compacted(); n != 3 || backlog > 0 {
		t.Errorf("%d of 3 lost segments were compacted, and the backlog is %v", n, backlog)
	}
	f.readable()
}

// A node cannot tell a real loss from one that a hostile leader claims, so it keeps its shard.
func TestNodesKeepWhatIsLeftOfALockedSegment(t *testing.T) {
	f := newLockedFeed(t, 3)
	f.s.whole(f.group)
	c := f.owner.node.Catalog()
	g, _ := c.Group(f.group)
	sg := c.Segments(f.group, 1, 12, 1)[0] // the last of its hour
	f.dropShards(1, sg.Ordinal, 1, 2)
	f.synced()
	noErr(t, f.owner.store.Retention().Retain(t.Context(), f.group))
	f.synced()
	f.logBytes()
	kept := slices.ContainsFunc(f.s.nodes, func(h *host) bool {
		has, _ := h.store.log.Has(shards.ID(shards.SeriesOf(&g, 1), &sg, 0))
		return has
	})
	if n := c.Compaction(f.group).Segments; n == 0 || !kept || f.violations.Load() > 0 {
		t.Errorf("%d segments were compacted; the shard is kept: %v; %d violations", n, kept, f.violations.Load())
	}
}

// The index may still know which ranges a segment without a head has written, and compaction deletes the index.
func TestCompactionDoesNotWidenALoss(t *testing.T) {
	for _, lost := range [][]uint64{{12}, {14}, {15}, {9, 11, 17}} {
		t.Run(fmt.Sprint(lost), func(t *testing.T) {
			t.Parallel()
			clk, ctx := &clock{}, t.Context()
			clk.set(day1())
			f := newFeed(t, newSiteAtWith(t, 1, clk.now, func(o *Options) { o.LogFileSize = 4 << 20 }), clk, seeded.Rand(t))
			f.policy(parsed(t, "every=10m,30s=3h"))
			f.baseline()
			for range 22 {
				f.burst(12, 5*time.Second)
			}
			f.s.whole(f.group)
			h := f.owner
			noErr(t, h.store.idx.Settle(ctx))
			for _, ordinal := range lost {
				f.dropShards(1, ordinal, 0)
			}
			f.st.Close()
			h.stop()
			h.start()
			f.s.eventually("a leader", func() bool { return h.node.Barrier(ctx) == nil })
			f.s.eventually("the loss", func() bool { return h.node.Catalog().Redundancy(f.group).Lost == uint64(len(lost)) })
			f.connect()
			for range 12 { // The horizon passes each place in the runs.
				f.burst(1, time.Minute)
				newest := slices.Max(f.retained())
				before := f.readableOf([]redoubt.LSN{newest})[newest]
				noErr(t, h.store.Retention().Retain(ctx, f.group))
				if after := f.readableOf([]redoubt.LSN{newest})[newest]; !slices.Equal(after, before) {
					t.Fatalf("the readable blocks of the newest point were\n%v, and are\n%v", before, after)
				}
			}
			f.readable() // No point has wrong data.
			noErr(t, h.store.Retention().Retain(ctx, f.group))
			jobs := h.node.Catalog().Compaction(f.group).Jobs
			if noErr(t, h.store.Retention().Retain(ctx, f.group)); h.node.Catalog().Compaction(f.group).Jobs != jobs {
				t.Error("each pass rewrites the lost packs")
			}
			if n, _ := h.node.Catalog().Compacted(f.group, 1); n <= slices.Max(lost) {
				t.Errorf("only %d segments are compacted", n)
			}
		})
	}
}
