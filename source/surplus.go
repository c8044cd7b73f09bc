package source

import (
	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/compare"
)

// After a failover to a point from before a disk grew, the host's disk is larger than production's.
// No comparison covers that surplus. It must hold zeros, because the history will say so after a failback.

// surplusScan limits how many bytes of each surplus, holes excluded, are read while a proof waits.
const surplusScan = 256 << 20

// surplus returns the parts of the host's disks that lie beyond the stream's sizes.
func (r *reverse) surplus() (out []compare.DiskExtent) {
	for _, own := range r.group.authority.identity().Disks {
		for _, d := range r.disks {
			if d.ID == own.ID && d.Size < own.Size {
				out = append(out, compare.DiskExtent{Disk: d.ID, Extent: redoubt.Extent{Off: d.Size, Len: own.Size - d.Size}})
			}
		}
	}
	return out
}

// eraseSurplus zeroes the surplus. The caller holds step.
func (r *reverse) eraseSurplus() error {
	r.mu.Lock() // Blank allows no replication meanwhile
	defer r.mu.Unlock()
	for _, x := range r.surplus() {
		if err := r.group.disks.Blank(r.group.running, x.Disk, x.Extent.Off); err != nil {
			return err
		}
		r.group.verify.digests.Invalidate(x.Disk, x.Extent)
	}
	return nil
}

// repairSurplus saves and erases data that has appeared in the surplus since reverse replication began.
func (g *Group) repairSurplus() error {
	r := g.reverse.Load()
	if r == nil || !r.surplusHasData() {
		return nil
	}
	g.authority.step.Lock()
	defer g.authority.step.Unlock()
	role, head := g.authority.Role(), g.journal.Head()
	following := g.reverse.Load() == r && !r.start.resync && role.wholeReplica(head.LSN)
	if !following || !r.surplusHasData() { // an earlier request may have erased it
		return nil
	}
	branch, err := g.branches.saveDiffering(g.running, head, r.surplus())
	if err != nil {
		return err
	}
	g.log.Warn("an image has data beyond the size of the production disk; erasing it", "branch", branch)
	return r.eraseSurplus()
}

func (r *reverse) surplusHasData() bool {
	allocated := map[redoubt.DiskID][]redoubt.Extent{}
	for _, x := range r.surplus() {
		for off, left := x.Extent.Off, uint64(surplusScan); off < x.Extent.End() && left > 0; {
			e, more := r.group.disks.NextData(x.Disk, off)
			if e = e.Intersect(x.Extent); !more || e.Empty() {
				break
			}
			e.Len = min(e.Len, left)
			allocated[x.Disk] = append(allocated[x.Disk], e)
			off, left = e.End(), left-e.Len
		}
	}
	return !r.allZeros(allocated)
}
