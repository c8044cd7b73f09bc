package track

import (
	"math/bits"
	"sync/atomic"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/server"
)

const levels = 3

// A bitmap has its bits in level 0. A bit of each further level says that a word of the level below
// may be non-zero. Bits are set from level 0 upwards and cleared downwards, so none is overlooked.
type bitmap [levels][]atomic.Uint64

func wordsFor(n uint64) uint64 { return (n + 63) / 64 }

// maskOf returns the bits of word i that lie between the bits first and last.
func maskOf(i, first, last uint64) uint64 {
	mask := ^uint64(0)
	if i == first/64 {
		mask <<= first % 64
	}
	if i == last/64 {
		mask &= ^uint64(0) >> (63 - last%64)
	}
	return mask
}

// word returns word i. In a bitmap that is shorter than its disk, several words share a place.
func (b *bitmap) word(i uint64) uint64 { return b[0][i%uint64(len(b[0]))].Load() }

func (b *bitmap) set(i, mask uint64) {
	i %= uint64(len(b[0]))
	for _, level := range b {
		level[i].Or(mask)
		i, mask = i/64, 1<<(i%64)
	}
}

func (b *bitmap) fill(first, last uint64) {
	for i := first / 64; i <= last/64; i++ {
		b.set(i, maskOf(i, first, last))
	}
}

// words yields the non-zero words in ascending order.
func (b *bitmap) words(yield func(i, word uint64) bool) { b.walk(false, yield) }

// drain calls fn for the non-zero words in ascending order, and clears each after the call.
func (b *bitmap) drain(fn func(i, word uint64)) {
	b.walk(true, func(i, word uint64) bool {
		fn(i, word)
		b[0][i].And(^word)
		return true
	})
}

func (b *bitmap) clear() { b.drain(func(_, _ uint64) {}) }

func (b *bitmap) walk(clearSummary bool, yield func(i, word uint64) bool) {
	read := (*atomic.Uint64).Load
	if clearSummary {
		read = func(w *atomic.Uint64) uint64 { return w.Swap(0) }
	}
	for top := range b[2] {
		if b[2][top].Load() == 0 {
			continue
		}
		for middle := range ones(uint64(top), read(&b[2][top])) {
			for i := range ones(middle, read(&b[1][middle])) {
				if word := b[0][i].Load(); word != 0 && !yield(i, word) {
					return
				}
			}
		}
	}
}

// ones yields the positions in a bitmap of the bits that are set in its word i.
func ones(i, word uint64) func(func(uint64) bool) {
	return func(yield func(uint64) bool) {
		for word != 0 && yield(i*64+uint64(bits.TrailingZeros64(word))) {
			word &= word - 1
		}
	}
}

// summarise restores the upper levels after a drain that was interrupted.
func (b *bitmap) summarise() {
	for i := range b[0] {
		if b[0][i].Load() != 0 {
			b.set(uint64(i), 0)
		}
	}
}

// A joiner turns ascending words of a bitmap into the longest possible extents.
type joiner struct {
	emit func(redoubt.Extent)
	open redoubt.Extent
}

func (j *joiner) add(i, word uint64) {
	for word != 0 {
		start := bits.TrailingZeros64(word)
		n := bits.TrailingZeros64(^(word >> start))
		if off := (i*64 + uint64(start)) * server.BlockSize; off != j.open.End() {
			j.flush()
			j.open.Off = off
		}
		j.open.Len += uint64(n) * server.BlockSize
		word &= ^uint64(0) << (start + n)
	}
}

func (j *joiner) flush() {
	if !j.open.Empty() {
		j.emit(j.open)
	}
	j.open = redoubt.Extent{}
}
