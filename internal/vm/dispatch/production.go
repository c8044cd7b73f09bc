package dispatch

import (
	"context"
	"fmt"
	"io"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/vm"
	"github.com/redoubt-dr/redoubt/timeline"
)

// ReadDisks calls use with a failed-over machine's disks. A node that does not serve them reads the
// newest recovery point instead. Reads fail once ctx is done.
func (d *Dispatcher) ReadDisks(ctx context.Context, id redoubt.GroupID, use func([]*io.SectionReader) error) error {
	var readers []*io.SectionReader
	add := func(disk redoubt.Disk, read readerAt) {
		if !holdsDefinition(disk) {
			readers = append(readers, io.NewSectionReader(readerAt(func(p []byte, off uint64) error {
				if err := ctx.Err(); err != nil {
					return err
				}
				if err := read(p, off); err != nil {
					return fmt.Errorf("read disk %s: %w: %w", disk.Name, err, redoubt.ErrUnavailable)
				}
				return nil
			}), 0, int64(disk.Size)))
		}
	}
	if here, ok := d.exports.Production(id); ok {
		g, _ := d.catalog.Group(id)
		for _, disk := range g.Disks {
			if v, ok := here.Instance.Volume(disk.Name); ok {
				add(disk, func(p []byte, off uint64) error {
					_, err := vm.OnVolume(v).ReadAt(p, int64(off))
					return err
				})
			}
		}
		return use(readers)
	}
	point, _, err := d.o.Store.History().Resolve(ctx, id, timeline.PointSpec{})
	if err != nil {
		return err
	}
	v, err := d.o.Store.View(ctx, id, point)
	if err != nil {
		return err
	}
	defer func() { _ = v.Close() }()
	for _, disk := range d.catalog.DisksAt(id, point) {
		add(disk, func(p []byte, off uint64) error { return v.ReadContext(ctx, disk.ID, p, off) })
	}
	return use(readers)
}
