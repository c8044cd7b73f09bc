package blockdev

import (
	"bytes"
	"context"
	"fmt"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

// checkShape tells whether a record that shapes a disk makes sense. One that leaves
// may be unknown here: it is told again after a restart.
func (g *Group) checkShape(w *redoubt.Write, data int) error {
	d, size := g.byID(w.Disk), w.Extent.Off
	validDisk := w.Disk != 0 && (d != nil || w.Kind == redoubt.KindLeave)
	validSize := size > 0 && size%redoubt.SectorSize == 0 && size <= redoubt.MaxDiskSize
	if hasData := w.Extent.Len != 0 || data > 0; hasData || !validDisk || !validSize {
		return &redoubt.Error{Op: "apply the " + w.Kind.String() + " record", Object: w.LSN.String(), Err: fmt.Errorf("the journal record that adds, resizes or removes disk %d is invalid (disk size %d bytes): %w", w.Disk, size, redoubt.ErrInvalid)}
	}
	return nil
}

// Room returns how many bytes the backing of a disk has at present. It may have
// been enlarged since it was opened.
func (g *Group) Room(id redoubt.DiskID) (uint64, error) {
	r, err := g.resizer(id)
	if err != nil {
		return 0, err
	}
	return r.Measure()
}

// MakeRoom extends the image file of a disk by a hole, if it has fewer than size bytes. It fails
// for a device that is too small. It also syncs a file that is already large enough, because
// another program may have extended it without syncing.
func (g *Group) MakeRoom(id redoubt.DiskID, size uint64) error {
	room, err := g.Room(id)
	if err != nil {
		return err
	}
	d := g.byID(id)
	im, ok := d.backing.(*Image)
	switch isFile := ok && !im.device; {
	case !isFile && room < size:
		return fmt.Errorf("the disk's block device has only %d bytes", room)
	case !isFile:
		return nil
	case room < size:
		if err := im.enlarge(size); err != nil {
			return err
		}
	}
	return g.syncBacking(d)
}

// syncBacking syncs a disk's image. An error fails the group, because a sync must not be retried.
func (g *Group) syncBacking(d *disk) error {
	err := d.backing.Sync()
	if err != nil && !vfs.CanRetry(err) {
		g.fail("sync disk "+d.info.Name, err)
	}
	return err
}

func (im *Image) enlarge(size uint64) error {
	if err := im.use("enlarge disk"); err != nil {
		return err
	}
	defer im.life.RUnlock()
	return im.f.Truncate(int64(size))
}

func (g *Group) resizer(id redoubt.DiskID) (resizer, error) {
	d, err := g.disk("grow disk", id, redoubt.Extent{})
	if err != nil {
		return nil, err
	}
	if r, ok := d.backing.(resizer); ok {
		return r, nil
	}
	return nil, &redoubt.Error{Op: "grow disk", Object: d.info.Name, Err: redoubt.ErrState, Hint: "disks can be enlarged only on the protected host"}
}

// Grow makes a disk larger and discards what its backing holds in the new range: a resize
// and a trim enter the order together and become durable; then done is called, and only
// if it returns nil clients may use the new bytes. So a caller that finds after a crash that done
// has not happened may do it all again. Nobody else may grow the disk meanwhile.
func (g *Group) Grow(ctx context.Context, id redoubt.DiskID, from, to uint64, done func() error) error {
	return g.grow(ctx, id, from, to, true, done)
}

// Extend is Grow, but the new range keeps what the backing holds there. No record describes
// that content: done finds it with BackingData and sees to it that it is replicated.
func (g *Group) Extend(ctx context.Context, id redoubt.DiskID, from, to uint64, done func() error) error {
	return g.grow(ctx, id, from, to, false, done)
}

func (g *Group) grow(ctx context.Context, id redoubt.DiskID, from, to uint64, discard bool, done func() error) error {
	return g.Resize(id, from, to, func() error {
		ws := []redoubt.Write{{Disk: id, Kind: redoubt.KindResize, Extent: redoubt.Extent{Off: to}}}
		if discard && to > from {
			ws = append(ws, redoubt.Write{Disk: id, Kind: redoubt.KindTrim, Extent: redoubt.Extent{Off: from, Len: to - from}})
		}
		if err := g.submit(submission{ws: ws, control: true, ctx: ctx}); err != nil {
			return err
		}
		if err := g.j.Sync(ctx, ws[len(ws)-1].LSN); err != nil {
			return err
		}
		return done()
	})
}

// Resize is Extend without a record, for a size that the other site already knows.
func (g *Group) Resize(id redoubt.DiskID, from, to uint64, done func() error) error {
	r, err := g.resizer(id)
	if err != nil {
		return err
	}
	d := g.byID(id)
	if from > to || to > redoubt.MaxDiskSize || to%redoubt.SectorSize != 0 {
		return &redoubt.Error{Op: "grow disk", Object: d.info.Name, Err: fmt.Errorf("a disk cannot be resized from %d to %d bytes: %w", from, to, redoubt.ErrInvalid)}
	}
	if err := r.Resize(to); err != nil {
		return err
	}
	if err := done(); err != nil {
		return err
	}
	d.size.Store(max(to, d.size.Load()))
	return nil
}

// scanBudget is how many bytes BackingData reads to find out whether they are zeros.
const scanBudget = 64 << 20

// BackingData returns the parts of e in which a disk's backing may hold anything but zeros,
// and makes them durable. The range may lie beyond the size that clients see. The first
// 64 MiB that are not holes are read; all others count as data.
func (g *Group) BackingData(id redoubt.DiskID, e redoubt.Extent) (data []redoubt.Extent, err error) {
	d, err := g.disk("scan disk", id, redoubt.Extent{})
	if err != nil {
		return nil, err
	}
	buf := make([]byte, len(zeroPage))
	for at, read := e.Off, uint64(0); at < e.End(); {
		next, more := redoubt.Extent{Off: at, Len: e.End() - at}, true
		if d.holes != nil {
			next, more = d.holes.NextData(at)
		}
		if next = next.Intersect(e); !more || next.Empty() {
			break
		}
		zeros := false
		if read < scanBudget {
			next.Len = min(next.Len, uint64(len(buf)))
			if err := d.backing.ReadAt(buf[:next.Len], next.Off); err != nil {
				return nil, err
			}
			read, zeros = read+next.Len, bytes.Equal(buf[:next.Len], zeroPage[:next.Len])
		}
		if at = next.End(); !zeros {
			data = append(data, next)
		}
	}
	// The new size of a file, and what another program wrote there, may be in the page cache only.
	if err := g.syncBacking(d); err != nil {
		return nil, err
	}
	return data, nil
}

// Blank makes a disk read as zeros from an offset on, beside the journal: for
// what no history holds. Clients may not write, and nobody replicates meanwhile.
// It is durable on return.
func (g *Group) Blank(ctx context.Context, id redoubt.DiskID, from uint64) error {
	d, err := g.disk("zero the end of disk", id, redoubt.Extent{Off: from})
	if err != nil {
		return err
	}
	if err := g.Drain(ctx); err != nil {
		return err
	}
	rest := redoubt.Extent{Off: from, Len: d.backing.Size() - from}
	if rest.Empty() {
		return nil
	}
	if err = d.backing.Zero(rest, true); err == nil {
		err = d.backing.Sync()
	}
	if err != nil && !vfs.CanRetry(err) {
		g.fail("zero the end of disk "+d.info.Name, err)
	}
	return err
}
