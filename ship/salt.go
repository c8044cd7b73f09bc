package ship

import (
	"encoding/binary"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/slab"
)

const (
	saltLen = 8
	// saltRoom is the most by which the salt makes a head longer: one padded directory element. A
	// receiver leaves that much room before a delta, so that Salted need not move the blocks.
	saltRoom = (refLen + 7) &^ 7
)

// Salted returns a delta with the same writes, whose Sum can serve as its name. The caller must not
// use d's bytes afterwards.
//
// A CRC32C does not depend on a part that ends with its own CRC32C, as both parts of the head do, and
// some blocks of file systems. So the same data at other LSNs or offsets has the same Sum. The salt is
// a hash of the encoding, in a block that no entry uses.
func (d *Delta) Salted() *Delta {
	salt := binary.LittleEndian.AppendUint64(nil, xxhash.Sum64(d.raw))
	out := *d
	out.headLen = headSize(len(d.Group), len(d.Entries), len(d.blocks)+1)
	out.size += out.headLen - d.headLen + len(salt)
	if out.size > MaxDeltaSize || len(d.blocks) == maxBlocks { // senders stay far below both
		return d
	}
	n := uint32(len(salt))
	out.blocks = append(slices.Clip(d.blocks), BlockRef{Off: uint32(d.size), Len: n, RawLen: n, CRC: redoubt.Checksum(salt), Codec: CodecNone})
	for i := range out.blocks {
		out.blocks[i].Off += uint32(out.headLen - d.headLen)
	}
	if start := cap(d.mem) - cap(d.raw) - (out.headLen - d.headLen); start >= 0 && start+out.size <= cap(d.mem) {
		out.raw, d.mem = d.mem[start:start+out.size], nil
	} else {
		out.mem = slab.Get(out.size)
		out.raw = out.mem
		copy(out.raw[out.headLen:], d.raw[d.headLen:])
		defer d.Release()
	}
	copy(out.raw[out.size-len(salt):], salt)
	out.sum, out.summed = directorySum(appendHead(out.raw[:0], &out), out.blocks), true
	return &out
}
