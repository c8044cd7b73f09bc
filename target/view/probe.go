package view

import (
	"context"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/target/index"
)

const (
	findWindow  = 64 << 20 // bytes of a disk that Find looks up at a time
	sampleBytes = 4096
)

// Find returns the first data of a range that lies in a segment for which match is true, or nil.
// It reads no data.
func (v *View) Find(ctx context.Context, d redoubt.DiskID, e redoubt.Extent, match func(e redoubt.Epoch, ordinal uint64) bool) (*index.Piece, error) {
	for off := e.Off; off < e.End(); off += findWindow {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		pieces, err := v.Lookup(ctx, d, redoubt.Extent{Off: off, Len: min(findWindow, e.End()-off)})
		if err != nil {
			return nil, err
		}
		for i := range pieces {
			if q := &pieces[i]; q.Kind == index.Data && match(q.Ref.Epoch, q.Ref.Ordinal) {
				return q, nil
			}
		}
	}
	return nil, nil
}

// Sample reads and verifies the first block of data in a range, bypassing the cache.
func (v *View) Sample(ctx context.Context, d redoubt.DiskID, e redoubt.Extent) error {
	data, ok, err := v.nextData(ctx, d, e.Off, e.End(), sampleBytes)
	if err != nil || !ok { // NextData also fails for overwritten segments, which a read does not need.
		data = redoubt.Extent{Off: e.Off, Len: min(e.Len, sampleBytes)}
	}
	return v.readBulk(ctx, d, make([]byte, data.Len), data.Off)
}
