package snapshot

import (
	"context"
	"errors"
	"fmt"
	"syscall"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/disk/capture"
	"github.com/redoubt-dr/redoubt/internal/disk/nbdclient"
)

var errBroken = &redoubt.Error{Op: "read the snapshot", Err: fmt.Errorf("QEMU aborted it because the scratch file was full or too slow: %w", redoubt.ErrUnavailable),
	Hint: "if this happens often, set libvirt.scratch_dir to a directory on a larger or faster local file system"}

// exportedCut is a cut whose views QEMU serves at the socket of its record.
type exportedCut struct {
	vm        *vmBase
	id, since cutID
	time      time.Time
	record    *record
	views     map[string]*runningView
	yield     chan struct{}
}

func (m *vmBase) newExportedCut(d *domain, id, since cutID) exportedCut {
	return exportedCut{vm: m, id: id, since: since, record: m.recordFor(d.name, id.Bitmap), views: map[string]*runningView{}, yield: make(chan struct{})}
}

func (c *exportedCut) ID() string             { return c.id.String() }
func (c *exportedCut) Time() time.Time        { return c.time }
func (c *exportedCut) Yield() <-chan struct{} { return c.yield }

func (c *exportedCut) Disk(name string) capture.View {
	if v := c.views[name]; v != nil {
		return v
	}
	return nil
}

func (c *exportedCut) connect(ctx context.Context) (err error) {
	for _, v := range c.views {
		if v.client, err = nbdclient.Dial(ctx, nbdclient.Options{Socket: c.record.socket(), Export: v.export(), Timeout: overdueAfter, ConfirmHoles: true}); err != nil {
			return err
		}
	}
	return nil
}

func (c *exportedCut) disconnect() {
	for _, v := range c.views {
		if v.client != nil {
			v.client.Close()
		}
	}
}

// runningView is one disk of an exportedCut. It discards replies that arrive after the cut was revoked
// or has lost its scratch data.
type runningView struct {
	cut    *exportedCut
	disk   recordedDisk
	client *nbdclient.Client
	// opaque is set for a network disk. QEMU holds up the guest while it asks Ceph for holes.
	opaque  bool
	changes *changes // exported as changedBitmap; nil if they are unknown
}

func (v *runningView) export() string {
	if v.changes != nil {
		return "redoubt-" + v.disk.Target
	}
	return v.disk.Target
}

// exportChanges adds an export of the scratch node with a copy of the changes, unless they turn out
// to be unknown. The view then uses libvirt's export.
func (v *runningView) exportChanges(s monitor, scratch string) error {
	b := v.changes
	if b == nil {
		return nil
	}
	var parts []object
	for _, node := range b.nodes {
		parts = append(parts, object{"node": node, "name": b.Name})
	}
	err := transact(s, []object{
		bitmapAction("add", object{"node": scratch, "name": changedBitmap, "granularity": b.Granularity, "disabled": true}),
		bitmapAction("merge", object{"node": scratch, "target": changedBitmap, "bitmaps": parts})})
	if err != nil && len(parts) > 1 { // a backing image lacks the bitmap
		v.changes = nil
		return nil
	} else if err != nil {
		return err
	}
	return s.QMP("block-export-add", object{"type": "nbd", "id": v.export(), "name": v.export(), "node-name": scratch, "bitmaps": []string{changedBitmap}}, nil)
}

func (v *runningView) Size() uint64 { return v.client.Size() }

func (v *runningView) ReadAt(p []byte, off uint64) error {
	err := v.client.ReadAt(p, off)
	if err == nil && v.cut.record.Proxmox != nil {
		// When QEMU aborts a view, the guest may overtake the reads that have begun. Only later ones fail.
		// ConfirmHoles does the same for holes.
		err = v.client.ReadAt(make([]byte, redoubt.SectorSize), 0)
	}
	return v.unlessEnded(err)
}

func (v *runningView) unlessEnded(err error) error {
	switch r := v.cut.record; {
	case r.Proxmox == nil && (r.revoked() || scratchEmptied(v.disk.Scratch)):
		return errEnded
	case r.Proxmox != nil && r.revoked(): // as it is whenever Proxmox wants the VM's lock
		return redoubt.NewRemoteError(errEnded.Error(), errEnded, capture.ErrBusy)
	case r.Proxmox != nil && errors.Is(err, syscall.EINVAL): // NBD has no EACCES
		return errBroken
	}
	return err
}

func (v *runningView) NextData(from uint64) (redoubt.Extent, bool) {
	if !v.opaque {
		if data, more := v.client.NextData(from); v.unlessEnded(nil) == nil {
			return data, more
		}
	}
	return redoubt.Extent{Off: from, Len: v.Size() - min(from, v.Size())}, from < v.Size()
}

// Changed includes the part by which the disk has grown.
func (v *runningView) Changed(fn func(redoubt.Extent)) (bool, error) {
	if v.changes == nil {
		return false, nil
	}
	var ranges []redoubt.Extent
	if err := v.unlessEnded(v.client.Dirty(changedBitmap, func(e redoubt.Extent) { ranges = append(ranges, e) })); err != nil {
		return false, err
	}
	ranges, known := withGrowth(ranges, v.changes.Name, v.cut.since, v.Size()), true
	if v.changes.stored {
		all, err := withZeroTail(ranges, v)
		if err != nil {
			return false, err
		}
		ranges, known = v.cut.vm.withEarlierRanges(all, v.disk.Target, v.cut.since)
	}
	for _, e := range ranges {
		fn(e)
	}
	return known, nil
}
