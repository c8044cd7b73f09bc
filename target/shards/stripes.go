package shards

import (
	"cmp"
	"slices"
	"sort"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/extents"
)

// A stripe is the bytes at one offset of all shards of a segment. A byte of a shard can be read if it
// is good itself, or if k shards are good in its stripe. This file applies that rule for reads, for
// repair and for the lists of what is lost.

// stripes is the same range of all shards of a segment.
type stripes struct {
	redoubt.Extent
	k    int
	gaps [][]redoubt.Extent // of each shard, sorted
	data [][]byte           // of each shard; nil if it was not read
}

// newStripes returns stripes of which nothing is known to be good yet.
func newStripes(k, m uint8, off, n uint32) *stripes {
	st := &stripes{Extent: redoubt.Extent{Off: uint64(off), Len: uint64(n)}, k: int(k), data: make([][]byte, int(k)+int(m))}
	for range st.data {
		st.gaps = append(st.gaps, []redoubt.Extent{st.Extent})
	}
	return st
}

// set enters what a node has reported of shard i.
func (st *stripes) set(i int, data []byte, gaps []redoubt.Extent) {
	st.data[i], st.gaps[i] = data, coveredBy(2, extents.Union(gaps), []redoubt.Extent{st.Extent})
}

// unrecoverable returns the gaps of shard i that the others cannot fill.
func (st *stripes) unrecoverable(i int) []redoubt.Extent {
	return coveredBy(2, st.gaps[i], coveredBy(len(st.gaps)-st.k+1, st.gaps...))
}

// fill returns shard want, with its gaps computed from the other shards where that is possible.
func (st *stripes) fill(c *Coders, want int) ([]byte, error) {
	out := make([]byte, st.Len)
	copy(out, st.data[want])
	for _, gap := range st.gaps[want] {
		for from := gap.Off; from < gap.End(); {
			parts, good, to := st.goodFrom(from, gap.End())
			if good >= st.k {
				for i := range len(parts) {
					if i >= st.k && i != want { // Parity is computed from all data shards.
						continue
					}
					if err := c.Reconstruct(parts, st.k, len(parts)-st.k, i); err != nil {
						return nil, err
					}
				}
				copy(out[from-st.Off:], parts[want])
			}
			from = to
		}
	}
	return out, nil
}

// goodFrom returns the shards that are good at an offset, up to where that changes or to limit.
func (st *stripes) goodFrom(from, limit uint64) (parts [][]byte, good int, to uint64) {
	parts, to = slices.Clone(st.data), limit
	for i, gaps := range st.gaps {
		switch next := gaps[firstAfter(gaps, from):]; {
		case len(next) == 0:
		case next[0].Off <= from:
			parts[i], to = nil, min(to, next[0].End())
		default:
			to = min(to, next[0].Off)
		}
	}
	for i := range parts {
		if parts[i] != nil {
			parts[i] = parts[i][from-st.Off : to-st.Off]
			good++
		}
	}
	return parts, good, to
}

// firstAfter returns the index of the first of the sorted ranges that ends after off.
func firstAfter(list []redoubt.Extent, off uint64) int {
	return sort.Search(len(list), func(i int) bool { return list[i].End() > off })
}

// coveredBy returns the ranges that are in at least n of the lists. The ranges of one list must not overlap.
func coveredBy(n int, lists ...[]redoubt.Extent) (out []redoubt.Extent) {
	type edge struct {
		at   uint64
		step int
	}
	var edges []edge
	for _, e := range slices.Concat(lists...) {
		edges = append(edges, edge{e.Off, 1}, edge{e.End(), -1})
	}
	slices.SortFunc(edges, func(a, b edge) int { return cmp.Compare(a.at, b.at) })
	depth := 0
	for i, e := range edges {
		if depth += e.step; depth >= n && i+1 < len(edges) && edges[i+1].at > e.at {
			out = append(out, redoubt.Extent{Off: e.at, Len: edges[i+1].at - e.at})
		}
	}
	return extents.Union(out)
}
