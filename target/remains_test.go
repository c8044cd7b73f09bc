package target

import (
	"bytes"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/compare"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/secret"
	"github.com/redoubt-dr/redoubt/internal/base/seeded"
	"github.com/redoubt-dr/redoubt/target/index"
	"github.com/redoubt-dr/redoubt/target/segment"
	"github.com/redoubt-dr/redoubt/target/shards"
)

// manifest returns a segment or pack as the first running node knows it.
func (f *feed) manifest(e redoubt.Epoch, ordinal uint64) (index.Series, *catalog.Segment) {
	c := f.s.up().node.Catalog()
	g, _ := c.Group(f.group)
	return shards.SeriesOf(&g, e), &c.Segments(f.group, e, ordinal, 1)[0]
}

// erase deletes shards of a segment, and waits until all nodes know it. Fewer than k shards must
// remain, or repair would bring them back.
func (f *feed) erase(e redoubt.Epoch, ordinal uint64, numbers ...int) {
	sr, sg := f.manifest(e, ordinal)
	f.s.eventually("the loss", func() bool {
		listed := false
		for _, h := range f.s.nodes {
			if i := slices.Index(sg.Nodes, h.id); slices.Contains(numbers, i) {
				noErr(f.t, h.store.log.Delete(f.t.Context(), shards.ID(sr, sg, i)))
				_, now := f.manifest(e, ordinal)
				listed = listed || now.Stored&(1<<i) != 0
			}
		}
		return !listed
	})
	f.synced()
}

// Compaction leaves lost packs with only a head, or with nothing.
func TestNodeWithLostPacksIsReplaced(t *testing.T) {
	f, ctx := compacting(t, nil), t.Context()
	f.age(3)
	f.compact()
	f.st.Close()
	f.synced()
	g, _ := f.owner.node.Catalog().Group(f.group)
	packs, old := f.packs(), f.s.nodes[2]
	sr, sg := f.manifest(g.PackEpoch(), packs[0].Ordinal)
	head, err := old.store.shards.Head(ctx, sr, sg)
	noErr(t, err)
	saved := &segment.Shard{ID: shards.ID(sr, sg, math.MaxUint8), K: sg.K, M: sg.M, Size: sg.Size, Head: head.Encoded()}
	noErr(t, old.store.log.Put(ctx, saved))
	f.erase(sg.Epoch, packs[0].Ordinal, 0, 1, 2)
	f.erase(sg.Epoch, packs[1].Ordinal, 0, 1, 2)

	next := f.s.add("next")
	noErr(t, f.s.up().store.ReplaceNode(ctx, old.id, next.id))
	f.s.eventually("the removal", func() bool { return f.s.member(old.id).State == catalog.NodeRemoved })
	f.s.eventually("both packs count as lost", func() bool { return next.node.Catalog().Redundancy(f.group).Lost == 2 })
	if got, err := next.store.log.ReadHead(saved.ID); err != nil || !bytes.Equal(got, saved.Head) {
		t.Errorf("the only copy of the head has not moved: %v", err)
	}
}

func TestPartlyLostShardOfALockedGroupMoves(t *testing.T) {
	f := newLockedFeed(t, 3)
	next := f.s.add("next")
	old := f.holder(0)
	f.rot(0, old, f.holder(1), f.holder(2))
	f.st.Close()
	sr, sg := f.manifest(1, 0)
	want, wantGaps, err := old.store.log.Salvage(shards.ID(sr, sg, 0), 0, sg.ShardSize)
	noErr(t, err)
	f.must(catalog.DrainNode{ID: old.id})
	f.s.eventually("the move", func() bool { _, sg := f.manifest(1, 0); return sg.Nodes[0] == next.id && sg.Stored == 0 })
	got, gaps, err := next.store.log.Salvage(shards.ID(sr, sg, 0), 0, sg.ShardSize)
	if err != nil || !bytes.Equal(got, want) || !slices.Equal(gaps, wantGaps) {
		t.Errorf("the new node has other data, or the gaps %v instead of %v: %v", gaps, wantGaps, err)
	}
}

func TestShardCountsBeforeTheCatalogListsIt(t *testing.T) {
	f, ctx := damagedSite(t), t.Context()
	f.st.Close()
	h, other := f.holder(0), f.holder(2)
	sr, sg := f.manifest(1, 0)
	sg.Stored, sg.Nodes = 0, []redoubt.NodeID{h.id, "gone", other.id}
	if gaps, certain := h.store.shards.Unrecoverable(ctx, sr, sg, 1); len(gaps) > 0 || !certain {
		t.Errorf("%v cannot be recovered; certain: %v", gaps, certain)
	}
	sg.CRC++ // No node has a shard of this one.
	if gaps, certain := h.store.shards.Unrecoverable(ctx, sr, sg, 2); len(gaps) == 0 || !certain {
		t.Errorf("of a missing shard, %v cannot be recovered; certain: %v", gaps, certain)
	}
}

// If it counted as lost, the host would send its whole disks again because a node restarts.
func TestHeadOnANodeThatIsDownIsNotLost(t *testing.T) {
	f, ctx := damagedSite(t), t.Context()
	f.burst(1, 0)
	f.s.whole(f.group)
	f.st.Close()
	_, sg := f.manifest(1, 1)
	f.erase(1, 1, 0, 1)
	away := f.s.nodes[slices.IndexFunc(f.s.nodes, func(h *host) bool { return h.id == sg.Nodes[2] })]
	away.stop()
	h := f.s.up()
	h.restartWithoutIndex()
	v, err := h.store.View(ctx, f.group, f.position(sg.Last))
	noErr(t, err)
	defer v.Close()
	if lost, err := v.LostRanges(ctx); err == nil {
		t.Errorf("%v are lost", lost)
	}
}

func (h *host) restartWithoutIndex() {
	h.stop()
	noErr(h.site.t, os.RemoveAll(filepath.Join(h.dir, "index")))
	h.start()
	h.site.eventually("a leader", func() bool { return h.node.Barrier(h.site.t.Context()) == nil })
}

func TestResyncComparesPastALostHead(t *testing.T) {
	clk, ctx := &clock{}, t.Context()
	clk.set(day1())
	f := newFeed(t, newSiteAt(t, 1, clk.now), clk, seeded.Rand(t))
	f.baseline()
	f.burst(1, 0)
	f.st.Close()
	f.erase(1, 1, 0)
	f.owner.restartWithoutIndex()
	read := func() []byte {
		image, err := f.owner.store.Comparisons().OpenImage(ctx, pki.Identity{Role: pki.RoleSource, Name: "web1"}, compare.Ask{Group: f.group, UUID: "u1", Torn: true})
		noErr(t, err)
		defer image.Close()
		b := make([]byte, f.disk.Size)
		noErr(t, image.Read(ctx, 1, b, 0))
		return b[:feedBlock]
	}
	if bytes.Equal(read(), read()) {
		t.Error("a block that the segment may have changed can match the host's")
	}
}

func TestLargeLossIsFoundWithoutReadingEveryHead(t *testing.T) {
	const segments = 300
	clk, ctx := &clock{}, t.Context()
	clk.set(day1())
	f := newFeed(t, newSiteAtWith(t, 1, clk.now, scrubbing), clk, seeded.Rand(t))
	h := f.owner
	f.baseline()
	whole := redoubt.LSN(len(f.all))
	for range segments {
		f.burst(2, 0)
	}
	f.st.Close()
	h.flip(t, func(i segment.Info) bool { return i.Ordinal > 0 })
	f.s.scrubbed(h)
	f.s.eventually("the loss", func() bool { return h.node.Catalog().Redundancy(f.group).Lost == segments })
	v, err := h.store.View(ctx, f.group, f.position(redoubt.LSN(len(f.all))))
	noErr(t, err)
	defer v.Close()
	want, err := v.LostIn(ctx, 1, redoubt.Extent{Len: f.disk.Size})
	noErr(t, err)
	if lost, err := v.LostRanges(ctx); err != nil || len(want) == 0 || !slices.Equal(lost[1], want) {
		t.Errorf("%v are lost, want %v: %v", lost, want, err)
	}
	marks, err := h.store.IncompletePoints(ctx, f.group, []redoubt.Position{f.position(whole), v.Position()})
	if err != nil || !slices.Equal(marks, []bool{false, true}) {
		t.Errorf("the points are marked %v: %v", marks, err)
	}

	// Repair reads heads too, so count the fewest of several searches.
	fewest := uint64(math.MaxUint64)
	for range 5 {
		before := h.store.shards.Stats().Heads
		_, _, err := v.AnyLost(ctx)
		noErr(t, err)
		after := h.store.shards.Stats().Heads
		fewest = min(fewest, after.Hits+after.Misses-before.Hits-before.Misses)
	}
	if fewest > segments/2 {
		t.Errorf("the search has read %d heads", fewest)
	}
}

// lockableKeys can be taken away.
type lockableKeys struct {
	rotatingKeys
	missing atomic.Bool
}

func (k *lockableKeys) Key(group string, id secret.KeyID) (secret.Key, error) {
	if k.missing.Load() {
		return secret.Key{}, secret.ErrNoKey
	}
	return k.rotatingKeys.Key(group, id)
}

func TestShardWithoutItsKeyIsNeitherReadableNorLost(t *testing.T) {
	clk, keys := &clock{}, &lockableKeys{rotatingKeys: rotatingKeys{root: secret.NewKey()}}
	clk.set(day1())
	f := newFeed(t, newSiteAtWith(t, 1, clk.now, func(o *Options) { o.Keys, o.ListBytes = keys, 1 }), clk, seeded.Rand(t))
	f.baseline()
	f.st.Close()
	keys.missing.Store(true)
	sr, sg := f.manifest(1, 0)
	if gaps, certain := f.owner.store.shards.Unrecoverable(t.Context(), sr, sg, 0); len(gaps) == 0 || certain {
		t.Errorf("%v cannot be read; certain: %v", gaps, certain)
	}
}

// A delta that was sent again after the site had grown can leave such a shard.
func TestShardOfAnotherCodeFillsNoGap(t *testing.T) {
	f, ctx := damagedSite(t), t.Context()
	f.st.Close()
	h, other := f.holder(0), f.holder(1)
	f.rot(0, h, other, f.holder(2))
	sr, sg := f.manifest(1, 0)
	sg.Nodes = []redoubt.NodeID{h.id, h.id, "gone"} // Repair leaves shard 1 alone on this node.
	noErr(t, h.store.log.Put(ctx, &segment.Shard{ID: shards.ID(sr, sg, 1), K: 1, M: 1, Size: sg.Size, Data: make([]byte, sg.Size)}))
	got, err := h.store.shards.Restore(ctx, sr, sg, 1)
	noErr(t, err)
	if want := []redoubt.Extent{{Len: uint64(sg.ShardSize)}}; !slices.Equal(got.Gaps, want) {
		t.Errorf("the gaps are %v, want %v", got.Gaps, want)
	}
}

// One bad sector must not keep a dead node in the site for ever.
func TestDeadNodeIsRemovedDespiteDamageOnAnother(t *testing.T) {
	f, ctx := damagedSite(t), t.Context()
	f.burst(1, 0)
	f.s.whole(f.group)
	f.st.Close()
	f.s.add("next")
	h, dead := f.holder(0), f.holder(2)
	dead.stop()
	h.flip(t, func(i segment.Info) bool { return i.Ordinal == 0 })
	f.s.scrubbed(h)
	f.s.eventually("the damage is recorded", func() bool { return h.node.Catalog().Segments(f.group, 1, 0, 1)[0].Stored == 0b110 })
	f.s.eventually("the refusal", func() bool {
		err := h.node.Abandon(ctx, dead.id)
		noErr(t, h.node.Barrier(ctx))
		return strings.HasSuffix(redoubt.Hint(err), "--force --lose-segments 1")
	})
	noErr(t, h.node.AbandonSegments(ctx, dead.id, 1))
	f.s.eventually("the other segment is rebuilt", func() bool { return h.node.Catalog().Segments(f.group, 1, 1, 1)[0].Stored == 0b111 })
	v, err := h.store.View(ctx, f.group, f.position(redoubt.LSN(len(f.all))))
	noErr(t, err)
	defer v.Close()
	lost, err := v.LostRanges(ctx)
	noErr(t, err)
	var size uint64
	for _, x := range lost[1] {
		size += x.Len
		if err := v.ReadThrough(1, make([]byte, x.Len), x.Off); !redoubt.IsLost(err) {
			t.Errorf("%s: a client would wait for the removed node: %v", x, err)
		}
	}
	if size == 0 || size > 8*feedBlock {
		t.Errorf("%v are lost, but a chunk holds parts of one or two writes", lost)
	}
}
