package source

import (
	"slices"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/disk/branchid"
)

// What another program wrote to an image is in no journal, and reverse replication may overwrite it
// before the proof can save it. Disks that are in doubt are therefore compared first. The result is
// a branch of its own, because the change may be damage, which the journal's records do not have.

// disksInDoubt reports whether the disks may hold data that did not come through the journal.
func (g *Group) disksInDoubt() bool {
	if !g.watchesDisks || g.host.DialCompare == nil {
		return false
	}
	if g.authority.Role().Mode == ModeFenced && slices.ContainsFunc(g.authority.identity().foreign(), g.holdsData) {
		return true
	}
	err := g.interference.inspect()
	return err != nil || g.verify.doubtsAny()
}

// mayHaveRunVM reports whether the group had an epoch that this host has no record of. If its data_dir
// was restored, the VM may have run here in that epoch, and its own disks carry no trace of that.
func (r *reverse) mayHaveRunVM(role Role) bool {
	return !r.group.watchesDisks && r.epoch > role.Epoch+1
}

// keepForeignWrites saves what differs from the failover's point as a branch, unless that is all
// zeros, as on a new disk. The caller holds step.
func (r *reverse) keepForeignWrites() error {
	g, at := r.group, r.failoverPoint()
	if !r.holdsData() || g.branches.waived() {
		return nil
	}
	id := g.branches.newID(at, branchid.Differing)
	changed, err := r.differing(g.running, at)
	if err == nil && (r.grownWithData() || !r.allZeros(changed)) {
		err = r.saveBlocks(g.running, id, at, changed)
	}
	if err != nil {
		return &redoubt.Error{Op: "save the blocks that were changed outside Redoubt as branch", Object: g.branches.dir(id), Err: err,
			Hint: "nothing was overwritten, and saving is retried automatically. To continue without these blocks, " + g.branches.howToWaive()}
	}
	return nil
}

// allZeros reports whether the extents can be read and hold only zeros.
func (r *reverse) allZeros(extents map[redoubt.DiskID][]redoubt.Extent) bool {
	buf := make([]byte, redoubt.MaxWriteData)
	for d, list := range extents {
		for _, e := range list {
			for !e.Empty() {
				w, err := r.group.branches.nextRecord(d, e, buf)
				if err != nil || w.Kind != redoubt.KindZero || r.group.running.Err() != nil {
					return false
				}
				e.Off, e.Len = w.Extent.End(), e.Len-w.Extent.Len
			}
		}
	}
	return true
}
