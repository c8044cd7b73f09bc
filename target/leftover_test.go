package target

import (
	"bytes"
	"crypto/subtle"
	"math/bits"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/seeded"
	"github.com/redoubt-dr/redoubt/ship"
	"github.com/redoubt-dr/redoubt/target/segment"
	"github.com/redoubt-dr/redoubt/target/shards"
)

func newScrubbedFeed(t *testing.T) *feed {
	clk := &clock{}
	clk.set(time.Now())
	f := newFeed(t, newSiteWith(t, 3, scrubbing), clk, seeded.Rand(t))
	f.baseline()
	return f
}

// abandon stores the shards of a write, and ends the stream before their commit.
func (f *feed) abandon(w written) {
	b := ship.NewBuilder(f.group, f.epoch, ship.NewCompressor(ship.CodecS2))
	f.put(b, w)
	f.all = f.all[:len(f.all)-1]
	d, err := b.Finish()
	noErr(f.t, err)
	st := f.owner.store.ingest.streams.all()[f.group]
	st.mu.Lock()
	st.flying = 1 // as if an earlier proposal were waiting for a leader
	st.mu.Unlock()
	st.Append(d, func(redoubt.Position, error) {})
	f.s.eventually("the shards", func() bool {
		st.mu.Lock()
		defer st.mu.Unlock()
		return st.pending[0].ready
	})
	st.fail(redoubt.ErrUnavailable)
	st.committed(nil, redoubt.ErrUnavailable)
	st.Close()
}

// A node misses the delta that takes the place of an abandoned one with the same data.
func TestShardsOfAnAbandonedDeltaAreNotUsed(t *testing.T) {
	f := newScrubbedFeed(t)
	f.abandon(written{time: f.c.now().UnixNano(), at: 0, n: 4})
	f.connect()
	var absent *host
	for _, h := range f.s.nodes {
		if h != f.owner && !h.node.IsLeader() {
			absent = h
		}
	}
	absent.stop()
	b := ship.NewBuilder(f.group, f.epoch, ship.NewCompressor(ship.CodecS2))
	f.put(b, written{time: f.c.now().UnixNano(), at: 8, n: 4})
	f.commit(b)
	absent.start()
	f.awaitSegment(1)
	last := redoubt.LSN(len(f.all))
	v, err := absent.store.View(t.Context(), f.group, f.position(last))
	noErr(t, err)
	defer v.Close()
	got := make([]byte, feedBlock)
	noErr(t, v.ReadAt(1, got, 8*feedBlock))
	if !bytes.Equal(got, f.data(last, 0)) {
		t.Error("the recovery point lacks the committed write")
	}
}

// awaitSegment waits until every node knows that all shards of a segment are stored.
func (f *feed) awaitSegment(ordinal uint64) {
	for _, h := range f.s.nodes {
		f.s.eventually("the segment at "+string(h.id), func() bool {
			found := h.node.Catalog().Segments(f.group, f.epoch, ordinal, 1)
			return len(found) == 1 && bits.OnesCount64(found[0].Stored) == len(found[0].Nodes)
		})
	}
}

// Earlier versions could keep the shards of an abandoned delta.
func TestScrubCorrectsLeftoverShards(t *testing.T) {
	t.Run("more than the code can lose", func(t *testing.T) { scrubLeftovers(t, nil, 0, 2) })
	t.Run("with other data", func(t *testing.T) {
		keepsCRC := []byte{0xf1, 0x76, 0xec, 0x05, 0x01} // the polynomial of CRC32C
		scrubLeftovers(t, keepsCRC, 0)
	})
}

// scrubLeftovers replaces shards with those of a delta that has other LSNs, and whose data differs as given.
func scrubLeftovers(t *testing.T, difference []byte, replaced ...int) {
	f := newScrubbedFeed(t)
	f.awaitSegment(0)
	g, _ := f.owner.node.Catalog().Group(f.group)
	sg := &f.owner.node.Catalog().Segments(f.group, 1, 0, 1)[0]
	committed, err := f.owner.store.repair.Delta(t.Context(), shards.SeriesOf(&g, 1), sg)
	noErr(t, err)
	abandoned, err := ship.Parse(bytes.Clone(committed.Encoded()))
	noErr(t, err)
	abandoned.Move(redoubt.Position{Epoch: 1, LSN: 999}, 1)
	blocks := abandoned.Encoded()[abandoned.HeadLen():]
	subtle.XORBytes(blocks, blocks, difference)
	shardOf := func(d *ship.Delta, i int) *segment.Shard {
		manifest, all, err := Cut(d, 0, int(sg.K), int(sg.M))
		noErr(t, err)
		return ShardOf(d, &manifest, g.UUID, i, all[i])
	}
	holders := map[redoubt.NodeID]*host{}
	for _, h := range f.s.nodes {
		holders[h.id] = h
	}
	for _, i := range replaced {
		log, leftover := holders[sg.Nodes[i]].store.log, shardOf(abandoned, i)
		isErr(t, log.Put(t.Context(), leftover), redoubt.ErrExists)
		f.s.eventually("the leftover", func() bool { // a repair may come in between
			noErr(t, log.Delete(t.Context(), leftover.ID))
			return log.Put(t.Context(), leftover) == nil
		})
	}
	if difference != nil { // only the other shards have the right data, so the scrub must wait for them
		absent := holders[sg.Nodes[2]]
		absent.stop()
		f.s.scrubbed(holders[sg.Nodes[0]])
		absent.start()
		h, id := holders[sg.Nodes[0]], shardOf(committed, 0).ID
		f.s.eventually("the correction", func() bool {
			_, err := h.store.shards.CorrectLeftover(t.Context(), id)
			return err == nil
		})
	}
	for i, node := range sg.Nodes {
		h, want := holders[node], shardOf(committed, i)
		f.s.scrubbed(h)
		head, err := h.store.log.ReadHead(want.ID)
		noErr(t, err)
		data, err := h.store.log.ReadRange(want.ID, 0, sg.ShardSize)
		noErr(t, err)
		if !bytes.Equal(head, want.Head) || !bytes.Equal(data, want.Data) {
			t.Errorf("shard %d is not that of the committed delta", i)
		}
	}
}

// An interrupted pruning leaves shards behind too, and the next one may keep other writes of the same data.
func TestPrunedDeltasAreSalted(t *testing.T) {
	clk := &clock{}
	clk.set(day1())
	f := newFeed(t, newSiteAtWith(t, 3, clk.now, withoutCompaction), clk, seeded.Rand(t))
	f.policy(parsed(t, "every=1m,1h=3h"))
	f.baseline()
	b := ship.NewBuilder(f.group, f.epoch, ship.NewCompressor(ship.CodecS2))
	for range 4 {
		f.put(b, written{time: f.c.now().UnixNano(), at: 0, n: 4})
	}
	f.commit(b)
	f.awaitSegment(1)
	g, _ := f.owner.node.Catalog().Group(f.group)
	head := func() *ship.Delta {
		_, d, err := f.owner.store.shards.SegmentHead(t.Context(), shards.SeriesOf(&g, 1), 1)
		noErr(t, err)
		return d
	}
	before := head()
	clk.add(10 * time.Minute)
	f.burst(1, time.Second)
	noErr(t, f.owner.store.Retention().Retain(t.Context(), f.group))
	if after := head(); len(after.Entries) != 1 || len(after.Blocks()) != len(before.Blocks())+1 {
		t.Errorf("pruning left %d writes and %d blocks, of %d blocks", len(after.Entries), len(after.Blocks()), len(before.Blocks()))
	}
}
