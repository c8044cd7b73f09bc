package compare

import (
	"math/bits"

	"github.com/redoubt-dr/redoubt"
)

// Mask says for each leaf of a chunk whether it is meant.
type Mask [chunkLeafs / 64]uint64

// Set means leaf i.
func (m *Mask) Set(i int) { m[i/64] |= 1 << (i % 64) }

// Has reports whether leaf i is meant.
func (m *Mask) Has(i int) bool { return m[i/64]&(1<<(i%64)) != 0 }

// nodes returns a bit for each node of which any leaf is meant.
func (m *Mask) nodes() (nodes uint16) {
	for n := range fanOut {
		if m[n/4]>>(n%4*fanOut)&(1<<fanOut-1) != 0 {
			nodes |= 1 << n
		}
	}
	return nodes
}

// Empty reports whether no leaf is meant.
func (m *Mask) Empty() bool { return *m == Mask{} }

// Count is the number of leaves that are meant.
func (m *Mask) Count() (n uint64) {
	for _, v := range m {
		n += uint64(bits.OnesCount64(v))
	}
	return n
}

// Remove takes the leaves of other out of m.
func (m *Mask) Remove(other Mask) {
	for k := range m {
		m[k] &^= other[k]
	}
}

// Add means the leaves of a chunk that overlap e, which must reach into that chunk.
func (m *Mask) Add(chunk uint64, e redoubt.Extent) {
	start := chunk * ChunkSize
	for l := (max(e.Off, start) - start) / LeafSize; l < blocks(min(e.End()-start, ChunkSize)); l++ {
		m.Set(int(l))
	}
}

// runs returns the ranges that are meant, as offsets within a chunk of n bytes.
func (m *Mask) runs(n uint64) (runs []redoubt.Extent) {
	for l := range blocks(n) {
		e := redoubt.Extent{Off: l * LeafSize, Len: min(LeafSize, n-l*LeafSize)}
		switch last := len(runs) - 1; {
		case !m.Has(int(l)):
		case last >= 0 && runs[last].End() == e.Off:
			runs[last].Len += e.Len
		default:
			runs = append(runs, e)
		}
	}
	return runs
}

// each calls fn for each block that is meant in a chunk of the disk.
func (m *Mask) each(d redoubt.Disk, chunk uint64, fn func(DiskExtent)) {
	for l := range chunkLeafs {
		if off := chunk*ChunkSize + uint64(l)*LeafSize; m.Has(l) {
			fn(DiskExtent{d.ID, redoubt.Extent{Off: off, Len: min(LeafSize, d.Size-off)}})
		}
	}
}

// Suspect is a chunk whose leaves in Mask may differ from those of Tree.
type Suspect struct {
	Chunk uint64
	Mask  Mask
	Tree  *Tree
}
