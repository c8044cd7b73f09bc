package export

import (
	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/extents"
)

// extentSet collects extents of several disks and merges them.
type extentSet map[redoubt.DiskID][]redoubt.Extent

func (s extentSet) add(m map[redoubt.DiskID][]redoubt.Extent) {
	for d, es := range m {
		s[d] = append(s[d], es...)
	}
}

// within returns the union as sorted extents, without what lies beyond the end of the disks: the old
// primary's may have grown after the point that was failed over to.
func (s extentSet) within(disks []redoubt.Disk) extentSet {
	out := extentSet{}
	for _, d := range disks {
		for _, e := range extents.Union(s[d.ID]) {
			if e = e.Intersect(redoubt.Extent{Len: d.Size}); !e.Empty() {
				out[d.ID] = append(out[d.ID], e)
			}
		}
	}
	return out
}
