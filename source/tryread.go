package source

import "github.com/redoubt-dr/redoubt"

// TryRead reads the first and the last sector of each disk as a client would. It skips a group with
// snapshot capture, whose disks the hypervisor serves.
func (g *Group) TryRead() error {
	if !g.servesDisks {
		return nil
	}
	sector := make([]byte, redoubt.SectorSize)
	for _, v := range g.disks.Volumes() {
		for _, off := range []uint64{0, v.Disk().Size - redoubt.SectorSize} {
			if err := v.ReadAt(sector, off); err != nil {
				return &redoubt.Error{Op: "read disk", Object: v.Disk().Name, Err: err}
			}
		}
	}
	return nil
}
