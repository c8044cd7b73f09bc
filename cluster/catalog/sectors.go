package catalog

import (
	"fmt"
	"maps"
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

func (e *encoder) sectors(s Sectors) {
	e.uvar(uint64(len(s)))
	for _, id := range slices.Sorted(maps.Keys(s)) {
		e.uvar(uint64(id))
		e.u32(s[id])
	}
}

func (d *decoder) sectors() Sectors {
	out := Sectors{}
	last := uint64(0)
	for range d.count(MaxDiskEvents, "number of disks") {
		id, n := d.uvarMax(1<<16-1, "disk"), d.u32()
		if id <= last || n <= redoubt.SectorSize || n > maxSector || n&(n-1) != 0 {
			d.bad("a stored sector size is invalid")
			return nil
		}
		out[redoubt.DiskID(id)], last = n, id
	}
	return out
}

// maxSector is the largest sector of a disk, in bytes.
const maxSector = 64 << 10

func (c NoteSectors) kind() kind { return kindNoteSectors }

func (c NoteSectors) encode(e *encoder) {
	e.str(string(c.Group))
	e.sectors(c.Sectors)
}

func decodeNoteSectors(d *decoder) Command {
	return NoteSectors{Group: d.groupID(), Sectors: d.sectors()}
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
