package target

import (
	"context"
	"errors"
	"fmt"
	"math/bits"
	"sync/atomic"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/slab"
	"github.com/redoubt-dr/redoubt/ship"
	"github.com/redoubt-dr/redoubt/target/index"
	"github.com/redoubt-dr/redoubt/target/segment"
	"github.com/redoubt-dr/redoubt/target/shards"
)

// item is a delta on its way to become a segment.
type item struct {
	st    *stream
	d     *ship.Delta
	seg   catalog.Segment
	done  func(redoubt.Position, error)
	bytes int64
	begun time.Time
	ready bool // its shards are durable; guarded by st.mu

	users atomic.Int32 // who may still read d or its shards: the stream until done, and each put
	own   [][]byte     // memory of shards that are not ranges of d; set before the puts begin
}

// leave says that one of the users is done. The last one gives the memory back.
func (it *item) leave() {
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

// baselineOf returns the baseline as the catalog wants it: it never lies before
// the segment that tells it.
func baselineOf(d *ship.Delta) redoubt.LSN {
	if d.Baseline == 0 {
		return 0
	}
	return max(d.Baseline, d.First)
}

// store makes the item's shards durable on its nodes. It returns an error only
// when the stream is over: with too few nodes it goes on trying.
func (s *Store) store(ctx context.Context, it *item) error {
	sr := it.st.series
	k, m := int(it.seg.K), int(it.seg.M)
	shards, own, err := s.shards.Split(it.d.Encoded(), k, m)
	if err != nil {
		return err
	}
	it.own = own
	if it.seg.Nodes, err = s.shards.Place(it.seg.Ordinal, k, m); err != nil {
		return err
	}
	pause := 100 * time.Millisecond
	for {
		it.seg.Stored |= s.putShards(ctx, sr, it, shards)
		if n := bits.OnesCount64(it.seg.Stored); n >= k {
			s.counter.segments.Add(1)
			if n < k+m {
				s.counter.degraded.Add(1)
			}
			return nil
		}
		s.o.Logger.Warn("too few nodes hold the shards; trying again", "group", sr.Group, "ordinal", it.seg.Ordinal, "durable", bits.OnesCount64(it.seg.Stored), "needed", k)
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(pause):
			pause = min(2*pause, 2*time.Second)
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
func (s *Store) putShards(ctx context.Context, sr index.Series, it *item, shards [][]byte) (stored uint64) {
	k := int(it.seg.K)
	var try []int
	up := 0
	for i, n := range it.seg.Nodes {
		if it.seg.Stored&(1<<i) != 0 {
			up++
		} else if s.peers.Up(n) {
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
	c, cancel := context.WithTimeout(ctx, 10*s.o.PutTimeout)
	defer cancel()
	results := make(chan putResult, len(try))
	for _, i := range try {
		it.users.Add(1)
		go func() {
			err := s.putShard(c, sr, it, i, shards[i])
			it.leave()
			results <- putResult{i, err}
		}()
	}
	have := bits.OnesCount64(it.seg.Stored)
	waiting := map[int]bool{}
	for _, i := range try {
		waiting[i] = true
	}
	var enough <-chan time.Time
	for len(waiting) > 0 {
		if have >= k && enough == nil {
			t := time.NewTimer(s.o.PutTimeout)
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
				s.o.Logger.Warn("shard not stored", "node", it.seg.Nodes[r.shard], "group", sr.Group, "ordinal", it.seg.Ordinal, "err", r.err)
			}
		case <-enough:
			for i := range waiting {
				s.peers.GiveUp(it.seg.Nodes[i], errors.New("too slow to store a shard"))
			}
			return stored
		}
	}
	return stored
}

func (s *Store) putShard(ctx context.Context, sr index.Series, it *item, i int, data []byte) error {
	head := it.d.Encoded()[:it.d.HeadLen()]
	return s.shards.Put(ctx, it.seg.Nodes[i], &segment.Shard{ID: shards.ID(sr, &it.seg, i), K: it.seg.K, M: it.seg.M, Size: it.seg.Size, Head: head, Data: data})
}

// storeThinned makes the shards of d, which is what is left of a segment, durable on
// nodes of their own, as many as the segment has now, and describes it.
func (s *Store) storeThinned(ctx context.Context, sr index.Series, old *catalog.Segment, d *ship.Delta) (catalog.Segment, error) {
	it := &item{d: d, seg: newSegment(d, old.Ordinal, int(old.K), int(old.M))}
	it.users.Store(1)
	defer it.leave()
	it.seg.FirstTime, it.seg.LastTime, it.seg.Baseline = old.FirstTime, old.LastTime, old.Baseline
	all, own, err := s.shards.Split(d.Encoded(), int(old.K), int(old.M))
	if err != nil {
		return catalog.Segment{}, err
	}
	it.own = own
	if it.seg.Nodes, err = s.shards.Homes(old); err != nil {
		return catalog.Segment{}, err
	}
	it.seg.Stored = s.putShards(ctx, sr, it, all)
	if got, want := bits.OnesCount64(it.seg.Stored), max(bits.OnesCount64(old.Stored), int(old.K)); got < want {
		return catalog.Segment{}, &redoubt.Error{Op: "store pruned segment", Object: shards.SegmentName(sr, old.Ordinal), Err: fmt.Errorf("%d shards are durable, it has %d: %w", got, want, redoubt.ErrUnavailable),
			Hint: "thinning goes on when enough nodes are up"}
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
