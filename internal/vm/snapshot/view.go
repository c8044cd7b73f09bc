package snapshot

import (
	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/nbdclient"
)

// runningView is one disk of a runningCut. It discards replies that arrive after the cut was revoked
// or has lost its scratch data.
type runningView struct {
	record *record
	disk   recordedDisk
	client *nbdclient.Client
	// opaque is set for a network disk. QEMU holds up the guest while it asks Ceph for holes.
	opaque  bool
	changes *bitmap // exported as changedBitmap; nil if they are unknown
	oldSize uint64  // at the previous cut
}

func (v *runningView) export() string {
	if v.changes != nil {
		return "redoubt-" + v.disk.Target
	}
	return v.disk.Target
}

func (v *runningView) Size() uint64 { return v.client.Size() }

func (v *runningView) ReadAt(p []byte, off uint64) error {
	return v.unlessEnded(v.client.ReadAt(p, off))
}

func (v *runningView) unlessEnded(err error) error {
	if v.record.revoked() || scratchEmptied(v.disk.Scratch) {
		return errEnded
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
	err := v.client.Dirty(changedBitmap, func(e redoubt.Extent) {
		if e = e.Intersect(redoubt.Extent{Len: v.oldSize}); !e.Empty() {
			fn(e)
		}
	})
	if err = v.unlessEnded(err); err == nil && v.oldSize < v.Size() {
		fn(redoubt.Extent{Off: v.oldSize, Len: v.Size() - v.oldSize})
	}
	return err == nil, err
}
