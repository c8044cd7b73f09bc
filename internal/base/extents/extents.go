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
