package view

import (
	"context"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/target/index"
)

// Lost reports whether any of the range lies in a segment of which too few shards are
// left. It asks index and catalog, and reads no data.
func (v *View) Lost(d redoubt.DiskID, e redoubt.Extent) (bool, error) {
	for from := e.Off; from < e.End(); {
		lost := false
		err := v.read(d, e, func(ctx context.Context, _ redoubt.Disk) error {
			data, ok, err := v.prefix.NextData(ctx, d, from, e.End(), nextDataMax)
			if from = e.End(); err != nil || !ok {
				return err
			}
			from = data.End()
			lost, err = v.anyLost(ctx, d, data)
			return err
		})
		if lost || err != nil {
			return lost, err
		}
	}
	return false, nil
}

func (v *View) anyLost(ctx context.Context, d redoubt.DiskID, e redoubt.Extent) (bool, error) {
	pieces, err := v.prefix.Lookup(ctx, d, e)
	if err != nil {
		return false, err
	}
	for i := range pieces {
		if q := &pieces[i]; q.Kind == index.Data {
			if sg, err := v.r.o.Shards.Segment(v.series[q.Ref.Epoch], q.Ref.Ordinal); err != nil || sg.Lost() {
				return err == nil, err
			}
		}
	}
	return false, nil
}
