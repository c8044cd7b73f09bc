package service

import (
	"cmp"
	"fmt"
	"maps"
	"path"
	"slices"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/restore/guestfs"
)

// maxSightings bounds the names that a search for deleted files remembers.
const maxSightings = 10 * guestfs.MaxComparedNames

// sightings remembers the newest examined point in which a directory had each name.
type sightings struct {
	byName map[string]sighting
	limit  string // if set, later names were not listed in some point
	full   bool
}

type sighting struct {
	point int
	info  guestfs.Info
}

// note records the entries of the directory in a point.
func (s *sightings) note(point int, entries []guestfs.Node, more bool) {
	for i, e := range entries {
		info := e.Info()
		if old, known := s.byName[info.Name]; !known && len(s.byName) == maxSightings {
			s.full = true
		} else if !known || old.point < point {
			s.byName[info.Name] = sighting{point, info}
		}
		if more && i == len(entries)-1 {
			s.limit = min(cmp.Or(s.limit, info.Name), info.Name)
		}
	}
}

// deleted returns the names that the last point of a finished search lacks, the most recently deleted first.
func (h *fileHistory) deleted(search *guestfs.Search, s *sightings) (out []*adminv1.FileVersion, err error) {
	gone := slices.DeleteFunc(slices.Collect(maps.Values(s.byName)), func(x sighting) bool {
		return x.point == search.Last || x.info.Problem != "" || s.limit != "" && x.info.Name > s.limit
	})
	slices.SortFunc(gone, func(a, b sighting) int { return cmp.Or(b.point-a.point, cmp.Compare(a.info.Name, b.info.Name)) })
	dir := h.path
	for _, x := range gone[:min(len(gone), filePage)] {
		if x.info.Type() == guestfs.Directory {
			h.path = path.Join(dir, x.info.Name)
			d, err := search.BeforeDeletion(x.point)
			if err != nil {
				return nil, err
			}
			if x.point = d.Point; d.Incomplete || d.FullerEntries > 0 {
				h.warn("some deleted directories may be incomplete at their listed points; `redoubt files versions` looks closer at one of them")
			}
		}
		out = append(out, &adminv1.FileVersion{Entry: fileEntry(x.info), Point: h.position(x.point).String(), Time: stamp(h.Time(x.point))})
	}
	if s.limit != "" || s.full || len(gone) > filePage {
		h.warn(fmt.Sprintf("the list is incomplete: only the first %d names of the directory are compared, and at most %d are listed", guestfs.MaxComparedNames, filePage))
	}
	return out, nil
}
