package segment

import (
	"fmt"
	"sync"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/slab"
)

// Sum returns the CRC32C of the shard as it was stored. It is computed from the
// checksums of the chunks, without reading the shard.
func (l *Log) Sum(id ID) (sum uint32, err error) {
	const op = "read the checksum of shard"
	_, err = l.stable(op, id, func(p place) ([]byte, error) {
		h, err := l.headerOf(id, p)
		if err != nil {
			return nil, &redoubt.Error{Op: op, Object: id.String(), Err: err}
		}
		sum = h.sum()
		return nil, nil
	})
	return sum, err
}

// ReadPartOf is ReadPart for a caller that knows the shard's Sum. It returns ErrState
// if the range would be verified against chunk checksums that add up to another sum.
func (l *Log) ReadPartOf(id ID, sum, off, n uint32) (slab.Part, error) {
	return l.readPart(id, &sum, off, n)
}

// checkSum fails unless the shard's checksum is the one wanted, if any is.
func (h *header) checkSum(want *uint32) error {
	if want == nil || *want == h.sum() {
		return nil
	}
	return fmt.Errorf("the shard has the checksum %08x, but %08x was requested: %w", h.sum(), *want, redoubt.ErrState)
}

// joinChunks computes the CRC32C of the whole shard. A chunk's checksum is that of its
// seed followed by its bytes. CRCs are linear, so adding the seed again cancels it.
func (h *header) joinChunks() (sum uint32) {
	bind, t := h.ID.bind(), chunkShift()
	for i, c := range h.Chunks {
		sum ^= chunkSeed(bind, i)
		if n := min(h.ChunkSize, h.ShardLen-uint32(i)*h.ChunkSize); n == chunkSize {
			sum = t[0][byte(sum)] ^ t[1][byte(sum>>8)] ^ t[2][byte(sum>>16)] ^ t[3][sum>>24] ^ c
		} else {
			sum = redoubt.ChecksumJoin(sum, c, int64(n))
		}
	}
	return sum
}

// chunkShift returns ChecksumJoin(a, 0, chunkSize) for each byte of a. A shard has thousands of
// chunks, and a read waits while they are joined.
var chunkShift = sync.OnceValue(func() *[4][256]uint32 {
	var t [4][256]uint32
	for i := range t {
		for b := range t[i] {
			t[i][b] = redoubt.ChecksumJoin(uint32(b)<<(8*i), 0, chunkSize)
		}
	}
	return &t
})
