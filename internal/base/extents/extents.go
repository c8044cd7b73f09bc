// Package extents computes with lists of disk ranges.
package extents

import (
	"cmp"
	"slices"

	"github.com/redoubt-dr/redoubt"
)

// Union sorts list and joins the extents that touch or overlap. The result uses list's memory.
func Union(list []redoubt.Extent) []redoubt.Extent {
	slices.SortFunc(list, func(a, b redoubt.Extent) int { return cmp.Compare(a.Off, b.Off) })
	out := list[:0]
	for _, e := range list {
		if last := len(out) - 1; last >= 0 && e.Off <= out[last].End() {
			out[last].Len = max(out[last].End(), e.End()) - out[last].Off
		} else {
			out = append(out, e)
		}
	}
	return out
}

// Without returns the parts of whole that are not in list, which is a result of Union.
func Without(whole redoubt.Extent, list []redoubt.Extent) (rest []redoubt.Extent) {
	from := whole.Off
	for _, e := range list {
		if end := min(e.Off, whole.End()); from < end {
			rest = append(rest, redoubt.Extent{Off: from, Len: end - from})
		}
		from = max(from, e.End())
	}
	if from < whole.End() {
		rest = append(rest, redoubt.Extent{Off: from, Len: whole.End() - from})
	}
	return rest
}

// Widen returns the Union of the smallest ranges of whole units that cover list. It uses list's memory.
func Widen(list []redoubt.Extent, unit uint64) []redoubt.Extent {
	for i, e := range list {
		first, end := e.Off/unit, (e.End()+unit-1)/unit
		list[i] = redoubt.Extent{Off: first * unit, Len: (end - first) * unit}
	}
	return Union(list)
}
