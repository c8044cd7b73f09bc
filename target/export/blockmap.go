package export

import (
	"cmp"
	"math/bits"
	"slices"
)

// place says where the content of one block of an overlay is.
type place uint8

const (
	inBase  place = iota // only the base has it
	zeroed               // hydration has found zeros in the base; the data file is not read
	copied               // the data file has a copy of the base's block, which has a checksum
	written              // the data file has what a client wrote
	places
)

// blockRun is the blocks from first up to, but not including, end.
type blockRun struct{ first, end uint64 }

// blocksOf returns the blocks that n bytes at off touch. n must not be 0.
func blocksOf(off, n uint64) blockRun {
	return blockRun{off / overlayBlock, roundUp(off+n) / overlayBlock}
}

// mergeRuns sorts runs and joins those that touch or overlap, in place.
func mergeRuns(runs []blockRun) []blockRun {
	slices.SortFunc(runs, func(a, b blockRun) int { return cmp.Compare(a.first, b.first) })
	out := runs[:0]
	for _, r := range runs {
		if n := len(out); n > 0 && r.first <= out[n-1].end {
			out[n-1].end = max(out[n-1].end, r.end)
		} else {
			out = append(out, r)
		}
	}
	return out
}

const (
	wordBlocks = 32      // two bits for each
	pageBlocks = 1 << 14 // 64 MiB of the disk
)

// blockMap has the place of every block of a disk. Looking up or changing a block takes constant
// time, however fragmented the disk is. It needs at most 64 MiB for each TiB of the disk.
type blockMap struct {
	blocks uint64
	pages  []mapPage
	count  [places]uint64
	fresh  []blockRun // written blocks that the allocation log does not know yet

	missing      map[uint64]sectors // of the written blocks that are partial; see sectors.go
	freshPartial map[uint64]bool    // those that have changed since the allocation log was extended

	// skipped marks, as written, those blocks in the base whose last write was skipped, and for
	// which the log of zeros is therefore outdated. It is often nil.
	skipped    *blockMap
	freshSkips logBatch // that the allocation log does not know yet
}

type mapPage struct {
	words *[pageBlocks / wordBlocks]uint64 // nil if all blocks have the same place
	count [places]uint16
}

// newBlockMap returns a map in which all blocks are in the base.
func newBlockMap(blocks uint64) *blockMap {
	m := &blockMap{missing: map[uint64]sectors{}, freshPartial: map[uint64]bool{}}
	m.grow(blocks)
	return m
}

// grow adds blocks that are in the base, until there are so many.
func (m *blockMap) grow(blocks uint64) {
	for uint64(len(m.pages))*pageBlocks < blocks {
		m.pages = append(m.pages, mapPage{count: [places]uint16{inBase: pageBlocks}})
	}
	m.count[inBase] += blocks - m.blocks
	m.blocks = blocks
	if m.skipped != nil {
		m.skipped.grow(blocks)
	}
}

// skip puts the blocks of r in the base, and marks them as skipped until they leave it.
func (m *blockMap) skip(r blockRun) {
	if m.skipped == nil {
		m.skipped = newBlockMap(m.blocks)
	}
	m.set(r, inBase)
	m.skipped.set(r, written)
}

// findMissing returns the first run within r of blocks that are in the base, and not marked as skipped.
func (m *blockMap) findMissing(r blockRun) (blockRun, bool) {
	for {
		gap, ok := m.find(inBase, r)
		if !ok || m.skipped == nil {
			return gap, ok
		}
		if missing, ok := m.skipped.find(inBase, gap); ok {
			return missing, true
		}
		r.first = gap.end
	}
}

// word returns a word whose blocks are all at p.
func (p place) word() uint64 { return uint64(p) * 0x5555555555555555 }

// nextMultiple returns the first multiple of unit above b.
func nextMultiple(b, unit uint64) uint64 { return (b/unit + 1) * unit }

func (m *blockMap) at(b uint64) place {
	page := &m.pages[b/pageBlocks]
	if page.words == nil {
		return place(slices.Index(page.count[:], pageBlocks))
	}
	return place(page.words[b%pageBlocks/wordBlocks] >> (b % wordBlocks * 2) & 3)
}

// head returns the place of the first block of r, and where in r the blocks of that place end.
func (m *blockMap) head(r blockRun) (p place, end uint64) {
	p, end = m.at(r.first), r.first
	for end < r.end {
		page := &m.pages[end/pageBlocks]
		if page.count[p] == pageBlocks {
			end = nextMultiple(end, pageBlocks)
			continue
		}
		if page.words == nil {
			break
		}
		if differ := (page.words[end%pageBlocks/wordBlocks] ^ p.word()) >> (end % wordBlocks * 2); differ != 0 {
			end += uint64(bits.TrailingZeros64(differ) / 2)
			break
		}
		end = nextMultiple(end, wordBlocks)
	}
	return p, min(end, r.end)
}

// find returns the first run of blocks at p within r, which may reach beyond the disk.
func (m *blockMap) find(p place, r blockRun) (_ blockRun, ok bool) {
	r.end = min(r.end, m.blocks)
	for r.first < r.end {
		if m.pages[r.first/pageBlocks].count[p] == 0 {
			r.first = nextMultiple(r.first, pageBlocks)
			continue
		}
		found, end := m.head(r)
		if found == p {
			return blockRun{r.first, end}, true
		}
		r.first = end
	}
	return blockRun{}, false
}

// move puts those blocks of r that are at from at to, and appends their runs to moved.
func (m *blockMap) move(r blockRun, from, to place, moved []blockRun) []blockRun {
	for {
		found, ok := m.find(from, r)
		if !ok {
			return moved
		}
		m.set(found, to)
		moved, r.first = append(moved, found), found.end
	}
}

// set puts the blocks of r at p, and reports whether that changed anything. A partial block that
// stays written stays partial.
func (m *blockMap) set(r blockRun, p place) (changed bool) {
	if p != written && len(m.missing) > 0 {
		m.forgetMissing(r)
	}
	for r.end = min(r.end, m.blocks); r.first < r.end; {
		old, end := m.head(blockRun{r.first, min(r.end, nextMultiple(r.first, pageBlocks))})
		if old != p {
			m.pages[r.first/pageBlocks].change(r.first%pageBlocks, end-r.first, old, p)
			m.count[old] -= end - r.first
			m.count[p] += end - r.first
			changed = true
			if old == inBase && m.skipped != nil {
				m.skipped.set(blockRun{r.first, end}, inBase)
			}
		}
		r.first = end
	}
	return changed
}

// change puts n blocks of the page, which are all at old, at p.
func (page *mapPage) change(first, n uint64, old, p place) {
	page.count[old] -= uint16(n)
	if page.count[p] += uint16(n); page.count[p] == pageBlocks {
		page.words = nil
		return
	}
	if page.words == nil {
		page.words = new([pageBlocks / wordBlocks]uint64)
		for i := range page.words {
			page.words[i] = old.word()
		}
	}
	for end := first + n; first < end; {
		next := min(end, nextMultiple(first, wordBlocks))
		mask := ^uint64(0) >> (64 - 2*(next-first)) << (first % wordBlocks * 2)
		page.words[first/wordBlocks] ^= (old ^ p).word() & mask
		first = next
	}
}
