// Package recovery uses an archive on a computer without a site: it finds points, restores their
// disks, and serves them over NBD.
package recovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/archive"
	"github.com/redoubt-dr/redoubt/internal/base/secret"
	"github.com/redoubt-dr/redoubt/timeline"
)

// A Point is an archived point together with its archive.
type Point struct {
	archive.Point
	Archive *archive.Archive `json:"-"`
}

// List returns the points of a group, or of all groups, from all archives that a recovery key opens,
// oldest first. If some manifests are damaged, it returns the other points and redoubt.ErrCorrupt.
func List(ctx context.Context, b *archive.Bucket, id secret.Identity, group redoubt.GroupID) ([]Point, error) {
	keys, err := archive.Keys(ctx, b, id)
	if err != nil {
		return nil, err
	}
	var all []Point
	var damage error
	for _, key := range keys {
		a := archive.New(b, key)
		points, err := a.Points(ctx, group)
		if damage = cmp.Or(damage, err); err != nil && !errors.Is(err, redoubt.ErrCorrupt) {
			return nil, err
		}
		for _, p := range points {
			all = append(all, Point{p, a})
		}
	}
	slices.SortFunc(all, func(p, q Point) int { return cmp.Or(cmp.Compare(p.Group, q.Group), p.Compare(q.Point)) })
	return all, damage
}

// Choose returns the newest of a group's points that matches spec.
func Choose(points []Point, spec timeline.PointSpec) (Point, error) {
	if spec.Clean {
		return Point{}, fmt.Errorf("%s needs the site's records of suspected encryption, which are not archived: %w", spec, redoubt.ErrInvalid)
	}
	for _, p := range slices.Backward(points) {
		var match bool
		switch {
		case !spec.Time.IsZero():
			match = !p.Time.After(spec.Time)
		case !spec.Position.IsZero():
			match = p.Position == spec.Position
		case spec.LSN != 0:
			match = p.Position.LSN == spec.LSN
		case spec.Bookmark != "":
			match = p.Bookmark == spec.Bookmark
		case spec.App:
			match = p.Consistency == "app"
		default:
			match = true
		}
		if match {
			return p, nil
		}
	}
	return Point{}, fmt.Errorf("no archived point matches %s: %w", spec, redoubt.ErrNotFound)
}

// Warnings returns the reasons to prefer another point to the one that Choose has returned.
func Warnings(points []Point, spec timeline.PointSpec, chosen Point) (warnings []string) {
	name := "the point " + chosen.Position.String()
	if chosen.Consistency == archive.Inconsistent {
		warnings = append(warnings, name+" is not crash-consistent; prefer another one")
	}
	if chosen.PossibleDamage {
		warnings = append(warnings, name+" was archived while its host reported possible-damage; check the data, or use an earlier point")
	}
	// A restored site does not know the points that it archived after its backup. They may be the ones to keep.
	last := slices.MaxFunc(points, func(p, q Point) int { return p.Archived.Compare(q.Archived) })
	if spec == (timeline.PointSpec{}) && last.Time.Before(chosen.Time) && last.Position != chosen.Position {
		warnings = append(warnings, fmt.Sprintf("%s has the newest writes, but %s was archived after it; if the sites were restored to an earlier state, you may want --at %[2]s", name, last.Position))
	}
	return warnings
}
