package view

import (
	"cmp"
	"context"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/target/index"
)

// Lost reports whether any of the range lies in a segment of which too few shards are
// left. It reads the heads of packs, but no data.
func (v *View) Lost(d redoubt.DiskID, e redoubt.Extent) (bool, error) {
	piece, err := v.FindLost(d, e)
	return piece != nil, err
}

// FindLost returns the first data in a range that lies in a lost segment, or nil. It skips holes, and
// each step has the time limit of a read.
func (v *View) FindLost(d redoubt.DiskID, e redoubt.Extent) (piece *index.Piece, err error) {
	var unknown error
	lost := func(epoch redoubt.Epoch, ordinal uint64) bool {
		sg, err := v.r.o.Shards.Segment(v.series(epoch), ordinal)
		unknown = err
		return err != nil || sg.Lost()
	}
	for from := e.Off; from < e.End() && piece == nil; {
		err = v.read(d, e, func(ctx context.Context, _ redoubt.Disk) error {
			data, ok, err := v.nextData(ctx, d, from, e.End(), nextDataMax)
			if from = e.End(); err != nil || !ok {
				return err
			}
			from = data.End()
			piece, err = v.Find(ctx, d, data, lost)
			return cmp.Or(err, unknown)
		})
		if err != nil {
			return nil, err
		}
	}
	return piece, nil
}
