package catalog

import (
	"cmp"
	"fmt"
	"maps"
	"math/bits"
	"slices"

	"github.com/redoubt-dr/redoubt"
)

// NoteSectors tells in which sectors the partition tables and file systems of
// disks count. They stand beside the disks, whose encoding has no room for them, and
// only where one has others than redoubt.SectorSize: other clusters never meet the
// command. Result: the Group.
type NoteSectors struct {
	Group   redoubt.GroupID
	Sectors Sectors
}

// Sectors are sizes in bytes of disks' sectors. Disks that are not there have
// redoubt.SectorSize.
type Sectors map[redoubt.DiskID]uint32

// SectorsOf returns those of disks that have others than redoubt.SectorSize.
func SectorsOf(disks []redoubt.Disk) Sectors {
	out := Sectors{}
	for _, d := range disks {
		if d.Sector > redoubt.SectorSize {
			out[d.ID] = d.Sector
		}
	}
	return out
}

// Covers reports whether s has all that is in more.
func (s Sectors) Covers(more Sectors) bool {
	for id, n := range more {
		if s[id] != n {
			return false
		}
	}
	return true
}

func (cd *coder) sectors(s *Sectors) {
	if cd.reading {
		*s = Sectors{}
	}
	var last redoubt.DiskID
	sortedMap(cd, s, cmp.Compare, MaxDiskEvents, "number of disks", func(id *redoubt.DiskID, size *uint32) {
		cd.diskID(id)
		cd.u32(size)
		inRange := *size > redoubt.SectorSize && *size <= maxSector
		if *id <= last || !inRange || bits.OnesCount32(*size) != 1 {
			cd.bad("a stored sector size is invalid")
		}
		last = *id
	})
}

// maxSector is the largest sector of a disk, in bytes.
const maxSector = 64 << 10

func (c NoteSectors) kind() kind { return kindNoteSectors }

func (c *NoteSectors) code(cd *coder) {
	cd.groupID(&c.Group)
	cd.sectors(&c.Sectors)
}

func (c NoteSectors) check() error {
	for id, n := range c.Sectors {
		if id == 0 || n <= redoubt.SectorSize || n > maxSector || n&(n-1) != 0 {
			return invalid("note sectors of group", string(c.Group), fmt.Sprintf("disk %d with sectors of %d bytes", id, n))
		}
	}
	return redoubt.ValidName("group", string(c.Group))
}

func (c NoteSectors) apply(s *state) (any, error) {
	g, err := s.group("note sectors of group", c.Group)
	if err != nil {
		return nil, err
	}
	if err := s.refuseNewSectors("note sectors of group", g, c.Sectors); err != nil {
		return nil, err
	}
	all := maps.Clone(s.sectors[g.ID])
	if all == nil {
		all = Sectors{}
	}
	maps.Copy(all, c.Sectors)
	if len(all) > MaxDiskEvents {
		return nil, invalid("note sectors of group", string(g.ID), "too many disks")
	}
	if len(all) > 0 {
		s.sectors[g.ID] = all
	}
	return *g, nil
}

// SectorsOf returns what NoteSectors told of a group. Do not change it.
func (c *Catalog) SectorsOf(id redoubt.GroupID) Sectors {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.s.sectors[id]
}

// on returns the disks with their sectors.
func (s Sectors) on(disks []redoubt.Disk) []redoubt.Disk {
	if len(s) == 0 {
		return disks
	}
	disks = slices.Clone(disks)
	for i := range disks {
		disks[i].Sector = s[disks[i].ID]
	}
	return disks
}
