package thin

import (
	"cmp"
	"math/bits"
	"slices"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/ship"
)

// version is a write of a job's input, or a part of one.
type version struct {
	redoubt.Extent
	until redoubt.LSN // that overwrote it; 0 if none is known
	write *ship.Entry
	from  *input
}

// entryWeight is what a version counts for beside its data: about its memory during a job.
const entryWeight = 256

func (v *version) weight() uint64 {
	if v.write.HasData() {
		return v.Len + entryWeight
	}
	return entryWeight
}

func weigh(vs []version) (sum uint64) {
	for i := range vs {
		sum += vs[i].weight()
	}
	return sum
}

// earlier returns the earlier of two values of version.until.
func earlier(a, b redoubt.LSN) redoubt.LSN {
	if a == 0 || b == 0 {
		return max(a, b)
	}
	return min(a, b)
}

// needed cuts the versions of one disk and line where later ones overlap them, and returns the
// parts that a point sees, by offset. Of two versions with the same LSN, the later one in vs wins.
func needed(vs []version, points *pointSet) (out []version) {
	slices.SortStableFunc(vs, func(a, b version) int { return cmp.Compare(a.write.LSN, b.write.LSN) })
	later := newWriteMap(vs)
	for _, v := range slices.Backward(vs) {
		first := len(out)
		later.replace(v.Extent, v.write.LSN, func(x redoubt.Extent, next redoubt.LSN) {
			part := version{x, earlier(v.until, next), v.write, v.from}
			switch n := len(out); {
			case !points.need(v.write.LSN, part.until):
			case n > first && out[n-1].End() == x.Off && sameEnd(out[n-1].until, part.until, points):
				out[n-1].Len += x.Len
				out[n-1].until = max(out[n-1].until, part.until)
			default:
				out = append(out, part)
			}
		})
	}
	sortByOffset(out)
	return out
}

// sameEnd reports whether no point can tell apart two values of version.until.
func sameEnd(a, b redoubt.LSN, points *pointSet) bool {
	return (a == 0) == (b == 0) && points.before(a) == points.before(b)
}

func sortByOffset(vs []version) {
	slices.SortFunc(vs, func(a, b version) int {
		return cmp.Or(cmp.Compare(a.Off, b.Off), cmp.Compare(a.write.LSN, b.write.LSN))
	})
}

// splitAt divides versions that are sorted by offset, and cuts those that reach across.
func splitAt(vs []version, off uint64) (left, right []version) {
	i, _ := slices.BinarySearchFunc(vs, off, func(v version, off uint64) int { return cmp.Compare(v.Off, off) })
	left, right = vs[:i:i], vs[i:]
	var rest []version
	for j := range left {
		if v := left[j]; v.End() > off {
			left[j].Len = off - v.Off
			v.Extent = redoubt.Extent{Off: off, Len: v.End() - off}
			rest = append(rest, v)
		}
	}
	if len(rest) > 0 {
		right = append(rest, right...)
	}
	return left, right
}

// writeMap gives each range of a disk an LSN, at first 0. Range i lies between edges i and i+1.
// Neighbours form runs, and the last range of each has its bit set and holds the LSN.
type writeMap struct {
	edges []uint64
	last  []uint64
	lsn   []redoubt.LSN
}

// newWriteMap returns a map for the extents of vs.
func newWriteMap(vs []version) *writeMap {
	m := &writeMap{}
	for i := range vs {
		m.edges = append(m.edges, vs[i].Off, vs[i].End())
	}
	slices.Sort(m.edges)
	m.edges = slices.Compact(m.edges)
	n := len(m.edges)
	m.last, m.lsn = make([]uint64, n/64+1), make([]redoubt.LSN, n+1)
	m.endRun(n, 0)
	return m
}

func (m *writeMap) endRun(i int, l redoubt.LSN) {
	m.last[i/64] |= 1 << (i % 64)
	m.lsn[i] = l
}

// runEnd returns the last range of the run that contains range i.
func (m *writeMap) runEnd(i int) int {
	for m.last[i/64]>>(i%64) == 0 {
		i += 64 - i%64
	}
	return i + bits.TrailingZeros64(m.last[i/64]>>(i%64))
}

// replace gives x the LSN l, and calls old for the runs that were there, in order.
func (m *writeMap) replace(x redoubt.Extent, l redoubt.LSN, old func(redoubt.Extent, redoubt.LSN)) {
	from, _ := slices.BinarySearch(m.edges, x.Off)
	to, _ := slices.BinarySearch(m.edges, x.End())
	if from > 0 {
		m.endRun(from-1, m.lsn[m.runEnd(from-1)])
	}
	m.endRun(to-1, m.lsn[m.runEnd(to-1)])
	for from < to {
		end := m.runEnd(from)
		old(redoubt.Extent{Off: m.edges[from], Len: m.edges[end+1] - m.edges[from]}, m.lsn[end])
		m.last[end/64] &^= 1 << (end % 64)
		from = end + 1
	}
	m.endRun(to-1, l)
}
