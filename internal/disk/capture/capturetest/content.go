package capturetest

import (
	"fmt"
	"maps"
	"slices"

	"github.com/redoubt-dr/redoubt"
)

const blockSize = 4096

// Content is a sparse disk. A write replaces blocks and never changes them, so copies share
// blocks, and a block has been written if its address differs.
type Content struct {
	size   uint64
	blocks map[uint64]*[blockSize]byte
}

func (c Content) clone() Content {
	out := Content{size: c.size, blocks: map[uint64]*[blockSize]byte{}}
	maps.Copy(out.blocks, c.blocks)
	return out
}

// Size implements capture.Reader.
func (c Content) Size() uint64 { return c.size }

// Bytes returns the whole disk.
func (c Content) Bytes() []byte {
	p := make([]byte, c.size)
	_ = c.ReadAt(p, 0)
	return p
}

// Equal reports whether two disks have the same size and data.
func (c Content) Equal(other Content) bool {
	for i := uint64(0); i*blockSize < c.size; i++ {
		if data := c.hasData(i); data != other.hasData(i) || data && *c.blocks[i] != *other.blocks[i] {
			return false
		}
	}
	return c.size == other.size
}

func (c Content) checkRange(p []byte, off uint64) error {
	if off+uint64(len(p)) > c.size {
		return fmt.Errorf("%d bytes at offset %d are beyond the disk's %d bytes", len(p), off, c.size)
	}
	return nil
}

// ReadAt implements capture.Reader.
func (c Content) ReadAt(p []byte, off uint64) error {
	if err := c.checkRange(p, off); err != nil {
		return err
	}
	clear(p)
	for len(p) > 0 {
		if b := c.blocks[off/blockSize]; b != nil {
			copy(p, b[off%blockSize:])
		}
		n := min(uint64(len(p)), blockSize-off%blockSize)
		p, off = p[n:], off+n
	}
	return nil
}

// NextData implements capture.Reader.
func (c Content) NextData(from uint64) (redoubt.Extent, bool) {
	skip := func(off uint64, data bool) uint64 {
		for off < c.size && c.hasData(off/blockSize) == data {
			off += blockSize - off%blockSize
		}
		return min(off, c.size)
	}
	start := skip(from, false)
	return redoubt.Extent{Off: start, Len: skip(start, true) - start}, start < c.size
}

func (c Content) hasData(block uint64) bool {
	return c.blocks[block] != nil && *c.blocks[block] != [blockSize]byte{}
}

func (c Content) write(p []byte, off uint64) {
	for len(p) > 0 {
		b := new([blockSize]byte)
		if old := c.blocks[off/blockSize]; old != nil {
			*b = *old
		}
		c.blocks[off/blockSize] = b
		n := copy(b[off%blockSize:], p)
		p, off = p[n:], off+uint64(n)
	}
}

// changedSince lists, in ascending order, the blocks that were written after the copy before was made.
func (c Content) changedSince(before Content) (blocks []uint64) {
	for i, b := range c.blocks {
		if b != before.blocks[i] {
			blocks = append(blocks, i)
		}
	}
	slices.Sort(blocks)
	return blocks
}
