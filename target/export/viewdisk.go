package export

import (
	"context"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/target/view"
)

// viewDisk is one disk of a View. It reads as zeros beyond its end, where a branch may have grown.
type viewDisk struct {
	view *view.View
	disk redoubt.DiskID
	size uint64
}

func diskOf(v *view.View, id redoubt.DiskID) viewDisk {
	d := viewDisk{view: v, disk: id, size: redoubt.MaxDiskSize} // the view refuses a disk that it lacks
	for _, k := range v.Disks() {
		if k.ID == id {
			d.size = k.Size
		}
	}
	return d
}

func (d viewDisk) ReadAt(p []byte, off uint64) error { return d.read(d.view.ReadAt, p, off) }

func (d viewDisk) readContext(ctx context.Context, p []byte, off uint64) error {
	return d.read(func(id redoubt.DiskID, p []byte, off uint64) error { return d.view.ReadContext(ctx, id, p, off) }, p, off)
}

func (d viewDisk) ReadThrough(p []byte, off uint64) error { return d.read(d.view.ReadThrough, p, off) }

// readOnce reads as little beside p as it can.
func (d viewDisk) readOnce(p []byte, off uint64) error { return d.read(d.view.ReadOnce, p, off) }

func (d viewDisk) read(read func(redoubt.DiskID, []byte, uint64) error, p []byte, off uint64) error {
	n := min(uint64(len(p)), d.size-min(d.size, off))
	if clear(p[n:]); n == 0 {
		return nil
	}
	return read(d.disk, p[:n], off)
}

func (d viewDisk) NextData(from uint64) (redoubt.Extent, bool, error) {
	if from >= d.size {
		return redoubt.Extent{}, false, nil
	}
	return d.view.NextData(d.disk, from)
}
