package home

import (
	"cmp"
	"errors"
	"strings"

	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
)

var errHalfMerged = errors.New("a disk may be half merged")

// unmergedDisks returns the overlay watcher's latest overlayState.Unmerged.
func (k *Reconciler) unmergedDisks() []string { return *cmp.Or(k.unmerged.Load(), new([]string)) }

// halfMerged returns an error while a disk that lost its overlay without a pivot keeps a span open.
func (k *Reconciler) halfMerged(d *libvirt.Domain) error {
	targets := k.unmergedDisks()
	if len(targets) == 0 || k.accepted.Load() || k.group.MayWrite() != nil {
		return nil
	}
	return trouble(d.Name, "finish the merge, copy the other image back to the protected disk, or restore a recovery point from before the snapshot; once the disk is consistent, run on "+k.host.Config.Name+": redoubt vm protect "+d.Name+" --accept-disks",
		"%w: %s no longer uses the overlay of an external snapshot, but no completed merge (pivot) was seen; or it was switched to another image, as by virsh blockcopy", errHalfMerged, strings.Join(targets, ", "))
}

// acceptDisks has the overlay watcher end a span that only unmerged disks keep open.
func (k *Reconciler) acceptDisks() {
	if len(k.unmergedDisks()) > 0 {
		k.accepted.Store(true)
	}
}
