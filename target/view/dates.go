package view

import (
	"context"
	"slices"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/target/index"
)

// DatedExtent is a range whose content is that of a write with at most the LSN Latest.
type DatedExtent struct {
	Extent redoubt.Extent `json:"extent"`
	Latest redoubt.LSN    `json:"latest"`
}

// DataDates returns the parts of a range that may hold data, in order. Any copy of the disk as it was between
// a part's Latest and this point has the same content there. It also works where heads cannot be read.
func (v *View) DataDates(d redoubt.DiskID, e redoubt.Extent) (list []DatedExtent, err error) {
	var pieces []index.Piece
	err = v.read(d, e, func(ctx context.Context, _ redoubt.Disk) (err error) {
		pieces, err = v.lookup(ctx, d, e, headUnreadable)
		return err
	})
	path := v.group.Lineage.Path(v.pos)
	for _, q := range pieces {
		if q.Kind != index.Data {
			continue
		}
		latest := v.pos.LSN
		if q.Written != 0 {
			latest = q.Written
		} else if i := slices.IndexFunc(path, func(st redoubt.Stretch) bool { return st.Epoch == q.Ref.Epoch }); i >= 0 {
			latest = path[i].To // The index knows only the write's segment.
		}
		list = append(list, DatedExtent{q.Extent, latest})
	}
	return list, err
}
