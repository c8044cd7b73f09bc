package rescue

import (
	"cmp"
	"context"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/target/view"
)

// least is how far a range is halved that fails although the checksums of its shards match, in bytes.
const least = 4096

// Point is the disks of a group at a point, as far as there are shards of them.
type Point struct{ *view.View }

// Disk calls data for what there is of a disk, by rising offset, and lost for what may
// hold data and cannot be read. What is left out is zeros. An error of either ends it; b is valid
// during the call only.
func (p *Point) Disk(ctx context.Context, d redoubt.DiskID, data func(off uint64, b []byte) error, lost func(e redoubt.Extent, why error) error) error {
	var buf []byte
	var read func(e redoubt.Extent) error
	read = func(e redoubt.Extent) error {
		if err := ctx.Err(); err != nil {
			return err
		}
		b := buf[:e.Len]
		err := p.ReadThrough(d, b, e.Off)
		switch {
		case err == nil:
			return data(e.Off, b)
		case e.Len <= least:
			return lost(e, err)
		}
		half := (e.Len/2 + least - 1) / least * least
		if err := read(redoubt.Extent{Off: e.Off, Len: half}); err != nil {
			return err
		}
		return read(redoubt.Extent{Off: e.Off + half, Len: e.Len - half})
	}
	for from := uint64(0); ; {
		e, ok, err := p.NextData(d, from)
		if err != nil || !ok {
			return err
		}
		if uint64(len(buf)) < e.Len {
			buf = make([]byte, e.Len)
		}
		if why := p.ReadThrough(d, buf[:e.Len], e.Off); why == nil {
			err = cmp.Or(ctx.Err(), data(e.Off, buf[:e.Len]))
		} else {
			err = p.readAround(ctx, d, e, read, func(gap redoubt.Extent) error { return lost(gap, why) })
		}
		if err != nil {
			return err
		}
		from = e.End()
	}
}

// readAround calls lost for the unreadable parts of e and read for the others, in order.
func (p *Point) readAround(ctx context.Context, d redoubt.DiskID, e redoubt.Extent, read, lost func(redoubt.Extent) error) error {
	gaps, err := p.UnreadableIn(ctx, d, e)
	if err != nil {
		return read(e) // which finds the gaps by trying
	}
	from := e.Off
	for _, gap := range append(gaps, redoubt.Extent{Off: e.End()}) {
		if from < gap.Off {
			err = read(redoubt.Extent{Off: from, Len: gap.Off - from})
		}
		if err == nil && !gap.Empty() {
			err = lost(gap)
		}
		if err != nil {
			return err
		}
		from = gap.End()
	}
	return nil
}
