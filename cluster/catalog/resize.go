package catalog

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/timeline"
)

// DiskEvent says what a disk is from a write of the group's order on. The
// first events of a group, at LSN 0, say what its disks were before. A disk of 0
// bytes does not belong to the group from there on.
type DiskEvent struct {
	Epoch redoubt.Epoch `json:"epoch"`
	LSN   redoubt.LSN   `json:"lsn"`
	Disk  redoubt.Disk  `json:"disk"`
}

// MaxDiskEvents is the largest number of events of one group.
const MaxDiskEvents = 1 << 16

func (cd *coder) diskEvents(events *[]DiskEvent) {
	list(cd, events, MaxDiskEvents, "number of disk additions, resizes and removals", func(v *DiskEvent) {
		cd.epoch(&v.Epoch)
		cd.lsn(&v.LSN)
		listOfOne(cd, &v.Disk, cd.disks, "a record of an added, resized or removed disk must name exactly one disk")
	})
}

// DisksAt returns the group's disks as they were at a position.
func (c *Catalog) DisksAt(id redoubt.GroupID, p redoubt.Position) []redoubt.Disk {
	c.mu.RLock()
	defer c.mu.RUnlock()
	g, ok := c.s.groups[id]
	if !ok {
		return nil
	}
	return c.s.sectors[id].on(c.s.disksAt(g, p))
}

func (s *state) disksAt(g *Group, p redoubt.Position) []redoubt.Disk {
	return disksAt(g, s.resized[g.ID], p)
}

// compareEvents orders events as a history has them.
func compareEvents(a, b DiskEvent) int {
	return cmp.Or(cmp.Compare(a.Epoch, b.Epoch), cmp.Compare(a.LSN, b.LSN), cmp.Compare(a.Disk.ID, b.Disk.ID))
}

// disksAt is what the events, in their order, make of the group's disks at p.
func disksAt(g *Group, list []DiskEvent, p redoubt.Position) []redoubt.Disk {
	if len(list) == 0 {
		return g.Disks
	}
	path := g.Lineage.Path(p)
	slices.Reverse(path)
	var out []redoubt.Disk
	put := func(d redoubt.Disk) {
		i := slices.IndexFunc(out, func(k redoubt.Disk) bool { return k.ID == d.ID })
		switch {
		case d.Size == 0 && i >= 0:
			out = slices.Delete(out, i, i+1)
		case d.Size == 0:
		case i >= 0:
			out[i] = d
		default:
			out = append(out, d)
		}
	}
	for _, v := range list {
		if v.LSN == 0 {
			put(v.Disk)
		}
	}
	for _, st := range path {
		for _, v := range list {
			if v.Epoch == st.Epoch && v.LSN > st.From && v.LSN <= st.To {
				put(v.Disk)
			}
		}
	}
	return out
}

// NoteDisks tells that disks of the group have another size from some writes
// on. It comes before the segment that holds those writes: an event beyond what
// is ever committed is on no path, and says nothing. Result: the Group.
//
// ErrFenced: the epoch or the owner term is over. ErrInvalid: a disk is unknown,
// or would become smaller.
type NoteDisks struct {
	Group     redoubt.GroupID
	OwnerTerm uint64
	Events    []DiskEvent // all of the current epoch, by rising LSN
}

func (c NoteDisks) kind() kind { return kindNoteDisks }

func (c *NoteDisks) code(cd *coder) {
	cd.groupID(&c.Group)
	cd.uvar(&c.OwnerTerm)
	cd.diskEvents(&c.Events)
}

func (c NoteDisks) check() error {
	if slices.ContainsFunc(c.Events, func(v DiskEvent) bool { return v.Disk.Size == 0 }) {
		return invalid(opNoteDisks, string(c.Group), "bad event")
	}
	return checkEvents(c.Group, c.Events)
}

func checkEvents(id redoubt.GroupID, events []DiskEvent) error {
	if len(events) == 0 || len(events) > MaxBatch {
		return invalid(opNoteDisks, string(id), fmt.Sprintf("%d events", len(events)))
	}
	for i, v := range events {
		if v.LSN == 0 || v.Epoch != events[0].Epoch || i > 0 && v.LSN < events[i-1].LSN || v.Disk.ID == 0 ||
			v.Disk.Size > redoubt.MaxDiskSize || v.Disk.Size%redoubt.SectorSize != 0 {
			return invalid(opNoteDisks, string(id), "bad event")
		}
	}
	return redoubt.ValidName("group", string(id))
}

const opNoteDisks = "note disks of group"

func (c NoteDisks) apply(s *state) (any, error) {
	return s.note(c.Group, c.OwnerTerm, c.Events)
}

// note takes events of the group's current epoch, told by the owner of that term.
func (s *state) note(id redoubt.GroupID, term uint64, events []DiskEvent) (any, error) {
	g, err := s.groupAt(opNoteDisks, id, events[0].Epoch)
	if err != nil {
		return nil, err
	}
	if term != g.OwnerTerm {
		return nil, fail(opNoteDisks, string(g.ID), fmt.Errorf("owner term %d, the present one is %d: %w", term, g.OwnerTerm, redoubt.ErrFenced), "")
	}
	list := slices.Clone(s.resized[g.ID])
	if len(list) == 0 {
		for _, d := range g.Disks {
			list = append(list, DiskEvent{Disk: d})
		}
	}
	for _, v := range events {
		at, told := slices.BinarySearchFunc(list, v, compareEvents)
		if told {
			continue
		}
		if err := s.refuseOverLocked(opNoteDisks, g, redoubt.Position{Epoch: v.Epoch, LSN: v.LSN}, timeline.NoPoint); err != nil {
			return nil, err
		}
		// Events may come out of order: what counts is the disks as they were before.
		if v, err = v.after(disksAt(g, list, redoubt.Position{Epoch: v.Epoch, LSN: v.LSN})); err != nil {
			return nil, invalid(opNoteDisks, string(g.ID), err.Error())
		}
		list = slices.Insert(list, at, v)
	}
	if len(list) > MaxDiskEvents {
		return nil, invalid(opNoteDisks, string(g.ID), "too many events")
	}
	n := *g
	n.Disks = disksAt(g, list, redoubt.Position{Epoch: g.Epoch, LSN: timeline.NoPoint})
	if len(n.Disks) == 0 || len(n.Disks) > MaxDisks {
		return nil, invalid(opNoteDisks, string(g.ID), fmt.Sprintf("it would have %d disks", len(n.Disks)))
	}
	s.resized[g.ID] = list
	return s.put(&n), nil
}
