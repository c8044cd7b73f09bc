package blockdev

import (
	"maps"
	"slices"

	"github.com/redoubt-dr/redoubt"
)

// lineup is the disks of a group, also those that were removed. It never changes, so
// reads need no lock for it.
type lineup struct {
	volumes []*Volume
	byID    map[redoubt.DiskID]*disk
}

func (g *Group) volumes() []*Volume { return g.lineup.Load().volumes }

func (g *Group) byID(id redoubt.DiskID) *disk { return g.lineup.Load().byID[id] }

// Add gives the group one more disk while the others are used. The group owns the
// backing unless there is an error.
func (g *Group) Add(m Member) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.closed {
		return &redoubt.Error{Op: "add disk", Object: m.Disk.Name, Err: redoubt.ErrClosed}
	}
	if err := checkMember(m, g.present()); err != nil {
		return err
	}
	was, d := g.lineup.Load(), newDisk(m, g)
	next := &lineup{volumes: append(slices.Clip(was.volumes), &Volume{g: g, disk: d}), byID: map[redoubt.DiskID]*disk{}}
	maps.Copy(next.byID, was.byID)
	next.byID[m.Disk.ID] = d
	g.lineup.Store(next)
	return nil
}
