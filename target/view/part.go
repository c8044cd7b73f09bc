package view

import (
	"bytes"
	"context"
	"errors"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/ship"
	"github.com/redoubt-dr/redoubt/target/index"
)

// largeWrite is the length in bytes from which a write has a block to itself, so that a part
// of it can be verified. Shorter writes are read whole.
const largeWrite = 64 << 10

// errNeedsBlock means that a piece can only be read with the rest of its block.
var errNeedsBlock = errors.New("the whole block is needed")

// readPart copies the bytes of a data piece, and fetches as little of its block as can be
// verified. It may return errNeedsBlock.
func (r *Reader) readPart(ctx context.Context, k blockKey, q *index.Piece, dst []byte) error {
	if uint64(q.Ref.Skip)+q.Extent.Len > uint64(q.Ref.Len) {
		return errNeedsBlock // which reports the error
	}
	key, skip := cacheKey{blockKey: k, off: q.Ref.BlockOff, len: q.Ref.Len, crc: q.Ref.CRC}, q.Ref.Skip
	if q.Ref.Len >= largeWrite {
		key.off, key.len, skip = key.off+skip, uint32(q.Extent.Len), 0
	}
	b, err := r.blocks.Load(key, func() (*rawBlock, int64, error) {
		sg, err := r.o.Shards.Segment(k.Series, k.ordinal)
		if err != nil {
			return nil, 0, err
		}
		data, err := r.fetchPart(ctx, &sg, key, q.Ref)
		if err != nil && !errors.Is(err, errNeedsBlock) && r.o.Shards.Outdated(ctx, k.Series, &sg) {
			err = errNeedsBlock
		}
		return &rawBlock{data: data}, int64(cap(data)) + cacheOverhead, err
	})
	if err == nil {
		copy(dst, b.data[skip:])
	}
	return err
}

// fetchPart reads and verifies the range that key names, which lies within the write w.
func (r *Reader) fetchPart(ctx context.Context, sg *catalog.Segment, key cacheKey, w index.Ref) ([]byte, error) {
	head, err := r.o.Shards.Head(ctx, key.Series, sg)
	if err == nil {
		err = hasBlock(key.Series, sg, head, key.block)
	}
	if err != nil {
		return nil, err
	}
	ref := head.Blocks()[key.block]
	if ref.Codec != ship.CodecNone || uint64(w.BlockOff)+uint64(w.Len) > uint64(ref.Len) {
		return nil, errNeedsBlock
	}
	if key.len == w.Len {
		b, err := r.o.Shards.ReadPart(ctx, key.Series, sg, ref.Off+key.off, key.len, nil)
		if err != nil {
			return nil, err
		}
		defer b.Free()
		if redoubt.Checksum(b.Data) != w.CRC {
			return nil, errNeedsBlock // which tries other shards
		}
		return bytes.Clone(b.Data), nil
	}
	if !isWrite(ref, w) {
		return nil, errNeedsBlock
	}
	b, ok := r.o.Shards.ReadVerified(ctx, key.Series, sg, head, ref.Off+key.off, key.len)
	if !ok {
		return nil, errNeedsBlock
	}
	defer b.Free()
	return bytes.Clone(b.Data), nil
}

// isWrite reports whether the stored bytes of a block are exactly the data of the write w.
// Whatever verifies the block then verifies the write.
func isWrite(ref ship.BlockRef, w index.Ref) bool {
	return ref.Codec == ship.CodecNone && w.BlockOff == 0 && w.Len == ref.Len && w.CRC == ref.CRC
}
