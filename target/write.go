package target

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/bits"
	"sync/atomic"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/backoff"
	"github.com/redoubt-dr/redoubt/internal/base/slab"
	"github.com/redoubt-dr/redoubt/ship"
	"github.com/redoubt-dr/redoubt/target/index"
	"github.com/redoubt-dr/redoubt/target/peers"
	"github.com/redoubt-dr/redoubt/target/segment"
	"github.com/redoubt-dr/redoubt/target/shards"
)

// item is a delta that is not committed yet.
type item struct {
	st    *stream
	d     *ship.Delta
	seg   catalog.Segment
	done  func(redoubt.Position, error)
	bytes int64
	begun time.Time
	ready bool // its shards are durable; guarded by st.mu

	users atomic.Int32 // readers of d or its shards: the stream until it calls done, and each put
	own   [][]byte     // memory of shards that are not ranges of d; set before the puts begin
}

// release ends one use of the item. The last one returns its memory to the pool.
func (it *item) release() {
	if it.users.Add(-1) > 0 {
		return
	}
	for _, b := range it.own {
		slab.Put(b)
	}
	it.d.Release()
}

// newSegment describes d as the segment with this ordinal, before it has nodes.
func newSegment(d *ship.Delta, ordinal uint64, k, m int) catalog.Segment {
	enc := d.Encoded()
	return catalog.Segment{Epoch: d.Epoch, Ordinal: ordinal, First: d.First, Last: d.Last, FirstTime: d.FirstTime, LastTime: d.LastTime,
		Size: uint32(len(enc)), HeadLen: uint32(d.HeadLen()), ShardSize: uint32(shards.Size(len(enc), k)), K: uint8(k), M: uint8(m),
		CRC: d.Sum(), Baseline: baselineOf(d)}
}

// baselineOf returns the baseline in the catalog's form, which is never before the segment that reports it.
func baselineOf(d *ship.Delta) redoubt.LSN {
	if d.Baseline == 0 {
		return 0
	}
	return max(d.Baseline, d.First)
}

// shardWriter erasure-codes deltas and stores their shards on the nodes.
type shardWriter struct {
	shards     *shards.Site
	peers      *peers.Peers
	logger     *slog.Logger
	putTimeout time.Duration

	segments, degraded atomic.Uint64 // see Stats
}

// store makes at least k of the item's shards durable. While too few nodes are up, it retries
// until ctx is cancelled.
func (w *shardWriter) store(ctx context.Context, it *item) error {
	sr := it.st.series
	k, m := int(it.seg.K), int(it.seg.M)
	shards, own, err := w.shards.Split(it.d.Encoded(), k, m)
	if err != nil {
		return err
	}
	it.own = own
	if it.seg.Nodes, err = w.shards.Place(it.seg.Ordinal, k, m); err != nil {
		return err
	}
	retry := backoff.Delay{Min: 100 * time.Millisecond, Max: 2 * time.Second}
	for {
		it.seg.Stored |= w.putShards(ctx, sr, it, shards)
		if n := bits.OnesCount64(it.seg.Stored); n >= k {
			w.segments.Add(1)
			if n < k+m {
				w.degraded.Add(1)
			}
			return nil
		}
		w.logger.Warn("too few nodes have stored the shards of a segment; retrying", "group", sr.Group, "ordinal", it.seg.Ordinal, "durable", bits.OnesCount64(it.seg.Stored), "needed", k)
		if err := retry.Wait(ctx); err != nil {
			return err
		}
	}
}

type putResult struct {
	shard int
	err   error
}

// putShards puts the shards that are not stored yet, all at once, and returns
// the bits of those that became durable. Nodes that are down are left out as
// long as enough others are up. When k shards are durable, the rest has
// PutTimeout to follow.
func (w *shardWriter) putShards(ctx context.Context, sr index.Series, it *item, shards [][]byte) (stored uint64) {
	k := int(it.seg.K)
	var try []int
	up := 0
	for i, n := range it.seg.Nodes {
		if it.seg.Stored&(1<<i) != 0 {
			up++
		} else if w.peers.Up(n) {
			try = append(try, i)
			up++
		}
	}
	if up < k {
		try = try[:0]
		for i := range it.seg.Nodes {
			if it.seg.Stored&(1<<i) == 0 {
				try = append(try, i)
			}
		}
	}
	c, cancel := context.WithTimeout(ctx, 10*w.putTimeout)
	defer cancel()
	results := make(chan putResult, len(try))
	waiting := map[int]bool{}
	for _, i := range try {
		waiting[i] = true
		it.users.Add(1)
		go func() {
			err := w.putShard(c, sr, it, i, shards[i])
			it.release()
			results <- putResult{i, err}
		}()
	}
	have := bits.OnesCount64(it.seg.Stored)
	var enough <-chan time.Time
	for len(waiting) > 0 {
		if have >= k && enough == nil {
			t := time.NewTimer(w.putTimeout)
			defer t.Stop()
			enough = t.C
		}
		select {
		case r := <-results:
			delete(waiting, r.shard)
			if r.err == nil {
				stored |= 1 << r.shard
				have++
			} else if ctx.Err() == nil {
				w.logger.Warn("cannot store a shard on a node", "node", it.seg.Nodes[r.shard], "group", sr.Group, "ordinal", it.seg.Ordinal, "err", r.err)
			}
		case <-enough:
			for i := range waiting {
				w.peers.GiveUp(it.seg.Nodes[i], errors.New("the node took too long to store a shard"))
			}
			return stored
		}
	}
	return stored
}

func (w *shardWriter) putShard(ctx context.Context, sr index.Series, it *item, i int, data []byte) error {
	head := it.d.Encoded()[:it.d.HeadLen()]
	return w.shards.Put(ctx, it.seg.Nodes[i], &segment.Shard{ID: shards.ID(sr, &it.seg, i), K: it.seg.K, M: it.seg.M, Size: it.seg.Size, Head: head, Data: data})
}

// storePruned stores d, the remainder of the segment old after pruning, with at least as many
// shards as old has, and returns its manifest.
func (w *shardWriter) storePruned(ctx context.Context, sr index.Series, old *catalog.Segment, d *ship.Delta) (catalog.Segment, error) {
	k, m := int(old.K), w.shards.ParityFor(sr, old)
	it := &item{d: d, seg: newSegment(d, old.Ordinal, k, m)}
	it.users.Store(1)
	defer it.release()
	it.seg.FirstTime, it.seg.LastTime, it.seg.Baseline = old.FirstTime, old.LastTime, old.Baseline
	all, own, err := w.shards.Split(d.Encoded(), k, m)
	if err != nil {
		return catalog.Segment{}, err
	}
	it.own = own
	it.seg.Nodes = old.Nodes
	if it.seg.Nodes, err = w.shards.Homes(&it.seg); err != nil {
		return catalog.Segment{}, err
	}
	it.seg.Stored = w.putShards(ctx, sr, it, all)
	if got, want := bits.OnesCount64(it.seg.Stored), max(bits.OnesCount64(old.Stored), int(old.K)); got < want {
		return catalog.Segment{}, &redoubt.Error{Op: "store pruned segment", Object: shards.SegmentName(sr, old.Ordinal), Err: fmt.Errorf("only %d shards were stored when the segment was rewritten without its expired writes, and %d are needed: %w", got, want, redoubt.ErrUnavailable),
			Hint: "pruning continues when enough nodes are up"}
	}
	return it.seg, nil
}

// Cut returns the manifest and the shards that a Store keeps of a delta, for
// programs that generate a history. The manifest names no nodes yet.
func Cut(d *ship.Delta, ordinal uint64, k, m int) (catalog.Segment, [][]byte, error) {
	shards, _, err := shards.NewCoders().Split(d.Encoded(), k, m)
	return newSegment(d, ordinal, k, m), shards, err
}

// ShardOf returns shard i as a Log stores it for the group with this UUID.
func ShardOf(d *ship.Delta, sg *catalog.Segment, uuid string, i int, data []byte) *segment.Shard {
	id := segment.ID{Group: d.Group, UUID: uuid, Epoch: sg.Epoch, Ordinal: sg.Ordinal, Shard: uint8(i), CRC: sg.CRC}
	return &segment.Shard{ID: id, K: sg.K, M: sg.M, Size: sg.Size, Head: d.Encoded()[:d.HeadLen()], Data: data}
}
