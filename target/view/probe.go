package view

import (
	"context"
	"math/bits"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/target/index"
	"github.com/redoubt-dr/redoubt/target/shards"
)

const (
	findWindow  = 64 << 20 // bytes of a disk that Find looks up at a time
	sampleBytes = 4096
)

// Find returns the first data of a range that lies in a segment for which match is true, or nil.
// It reads no data. If the catalog knows that such a segment lacks shards, data counts only if the
// nodes that answer cannot supply it.
func (v *View) Find(ctx context.Context, d redoubt.DiskID, e redoubt.Extent, match func(e redoubt.Epoch, ordinal uint64) bool) (*index.Piece, error) {
	known := map[segmentKey]*damage{}
	for off := e.Off; off < e.End(); off += findWindow {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		pieces, err := v.Lookup(ctx, d, redoubt.Extent{Off: off, Len: min(findWindow, e.End()-off)})
		if err != nil {
			return nil, err
		}
		for i := range pieces {
			if q := &pieces[i]; q.Kind == index.Data && match(q.Ref.Epoch, q.Ref.Ordinal) && !v.spared(ctx, q, known) {
				return q, nil
			}
		}
	}
	return nil, nil
}

// spared reports whether a piece is in a part of an incomplete segment that can be read now.
func (v *View) spared(ctx context.Context, q *index.Piece, known map[segmentKey]*damage) bool {
	k := v.blockOf(q).segmentKey
	if known[k] == nil {
		sg, err := v.r.o.Shards.Segment(k.Series, k.ordinal)
		if err != nil || bits.OnesCount64(sg.Stored) == len(sg.Nodes) {
			return false
		}
		if known[k], err = v.r.damageOf(ctx, k, shards.Reachable); err != nil {
			return false
		}
	}
	return !known[k].hits(q.Ref.Block, q.Ref.BlockOff, q.Ref.Len)
}

// Sample reads and verifies the first block of data in a range, bypassing the cache.
func (v *View) Sample(ctx context.Context, d redoubt.DiskID, e redoubt.Extent) error {
	data, ok, err := v.nextData(ctx, d, e.Off, e.End(), sampleBytes)
	if err != nil || !ok {
		data = redoubt.Extent{Off: e.Off, Len: min(e.Len, sampleBytes)}
	}
	return v.readBulk(ctx, d, make([]byte, data.Len), data.Off)
}
