package service

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/restore/guestfs"
)

const (
	// maxCompared is how many entries of a directory a search for deleted files compares.
	maxCompared = 10000
	// maxSightings bounds the names that the search remembers.
	maxSightings = 10 * maxCompared
)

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

// list notes the entries of dir. Its result differs between two points if their names do, so that the
// search for versions narrows down each deletion.
func (s *sightings) list(dir guestfs.Node, point int) (*guestfs.Info, error) {
	if err := dir.Info().Expect(guestfs.Directory); err != nil {
		return nil, err
	}
	entries, more, err := dir.List("", maxCompared)
	if err != nil {
		return nil, err
	}
	names := sha256.New()
	for i, e := range entries {
		info := e.Info()
		fmt.Fprint(names, info.Name, "/")
		if old, known := s.byName[info.Name]; !known && len(s.byName) == maxSightings {
			s.full = true
		} else if !known || old.point < point {
			s.byName[info.Name] = sighting{point, info}
		}
		if more && i == len(entries)-1 {
			s.limit = min(cmp.Or(s.limit, info.Name), info.Name)
		}
	}
	return &guestfs.Info{Mode: guestfs.Directory, Modified: dir.Info().Modified, Target: string(names.Sum(nil))}, nil
}

// addDeleted adds the names that the point last lacks to a result, the most recently deleted first.
func (v *versionSearch) addDeleted(out *adminv1.ListFileVersionsResponse, last int) {
	s := v.sightings
	gone := slices.DeleteFunc(slices.Collect(maps.Values(s.byName)), func(x sighting) bool {
		return x.point == last || x.info.Problem != "" || s.limit != "" && x.info.Name > s.limit
	})
	slices.SortFunc(gone, func(a, b sighting) int { return cmp.Or(b.point-a.point, cmp.Compare(a.info.Name, b.info.Name)) })
	for _, x := range gone[:min(len(gone), filePage)] {
		at := v.examined[x.point]
		out.Deleted = append(out.Deleted, &adminv1.FileVersion{Entry: fileEntry(x.info), Point: at.Position.String(), Time: admin.FromNanos(at.Time)})
	}
	if s.limit != "" || s.full || len(gone) > filePage {
		out.Warnings = append(out.Warnings, fmt.Sprintf("the list is incomplete: only the first %d names of the directory are compared, and at most %d are listed", maxCompared, filePage))
	}
}
