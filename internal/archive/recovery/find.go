// Package recovery uses an archive on a computer without a site: it finds points, restores their
// disks, and serves them over NBD.
package recovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/archive"
	"github.com/redoubt-dr/redoubt/internal/base/secret"
	"github.com/redoubt-dr/redoubt/timeline"
)

// A Point is an archived point together with its archive.
type Point struct {
	archive.Point
	Archive *archive.Archive `json:"-"`
	// MarksError says why the point's marks may be out of date.
	MarksError error `json:"-"`
}

// List returns the points of a group, or of all groups, from all archives that a recovery key opens,
// oldest first, without damaged copies that were replaced. If some manifests are damaged, it returns the
// other points and redoubt.ErrCorrupt.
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
		unmarked := a.ReadMarks(ctx, points)
		for _, p := range points {
			if !p.Replaced {
				all = append(all, Point{p, a, unmarked})
			}
		}
	}
	slices.SortFunc(all, func(p, q Point) int { return cmp.Or(cmp.Compare(p.Group, q.Group), p.Compare(q.Point)) })
	return all, damage
}

// Choose returns the newest of a group's points that matches spec.
func Choose(points []Point, spec timeline.PointSpec) (Point, error) {
	for _, p := range slices.Backward(points) {
		if p.matches(spec) {
			return p, nil
		}
	}
	return Point{}, fmt.Errorf("no archived point matches %s: %w", spec, redoubt.ErrNotFound)
}

func (p Point) matches(spec timeline.PointSpec) bool {
	switch {
	case spec.Clean:
		return !p.Suspect && p.Consistency != archive.Inconsistent
	case !spec.Time.IsZero():
		return !p.Time.After(spec.Time)
	case !spec.Position.IsZero():
		return p.Position == spec.Position
	case spec.LSN != 0:
		return p.Position.LSN == spec.LSN
	case spec.Bookmark != "":
		return p.Bookmark == spec.Bookmark
	}
	return !spec.App || p.Consistency == "app"
}

// MarkWarnings explains the marks of a point, which it calls name.
func (p Point) MarkWarnings(name string) (warnings []string) {
	if p.Suspect {
		warnings = append(warnings, name+" is under suspicion: ransomware may have encrypted its data; for an earlier one, use --at latest-clean")
	}
	if p.Damaged {
		warnings = append(warnings, name+" is damaged: the site found objects of it missing or altered; check it with redoubt archive verify")
	}
	if p.MarksError != nil {
		warnings = append(warnings, "cannot read which points the site suspected of ransomware: "+p.MarksError.Error())
	}
	return warnings
}

// Warnings returns the reasons to prefer another point to the one that Choose has returned.
func Warnings(points []Point, spec timeline.PointSpec, chosen Point) (warnings []string) {
	name := "the point " + chosen.Position.String()
	warnings = chosen.MarkWarnings(name)
	if spec.Clean && chosen.Labels[archive.GroupLabel] == "" {
		warnings = append(warnings, name+" may not be clean: it was archived by an older version, which recorded no suspicions of ransomware; check the data")
	} else if spec.Clean {
		warnings = append(warnings, "latest-clean is an estimate: "+name+" is the newest that the site did not suspect of ransomware; check the data before you use it")
	}
	byPosition, seen := !spec.Position.IsZero() || spec.LSN != 0, chosen.Time
	for _, p := range slices.Backward(points) {
		if byPosition && p.matches(spec) && !p.Time.Equal(seen) {
			seen = p.Time
			warnings = append(warnings, fmt.Sprintf("several points match %s, for example because the site was rebuilt; this is the newest, and --at %s selects an earlier one", spec, seen.UTC().Format(time.RFC3339Nano)))
		}
	}
	for _, p := range slices.Backward(points) {
		if !byPosition && spec.Time.IsZero() && p.Time.Before(chosen.Time) && !p.sameGroup(chosen) {
			warnings = append(warnings, fmt.Sprintf("%s belongs to a newer group named %s, for example of a rebuilt site; for the older group's newest point, %s, use --at %s", name, p.Group, p.Position, p.Time.UTC().Format(time.RFC3339Nano)))
			break
		}
	}
	if chosen.Consistency == archive.Inconsistent {
		warnings = append(warnings, name+" is not crash-consistent; prefer another one")
	}
	if chosen.PossibleDamage {
		warnings = append(warnings, name+" was archived while its host reported possible-damage; check the data, or use an earlier point")
	}
	// A restored site does not know the points that it archived after its backup. They may be the ones to keep.
	last := slices.MaxFunc(points, func(p, q Point) int { return p.Archived.Compare(q.Archived) })
	wentBack := last.Time.Before(chosen.Time) && last.Position != chosen.Position && !last.OutOfOrder
	if spec == (timeline.PointSpec{}) && wentBack {
		warnings = append(warnings, fmt.Sprintf("%s has the newest writes, but %s was archived after it; if the sites were restored to an earlier state, you may want --at %[2]s", name, last.Position))
	}
	return warnings
}

// sameGroup tells apart groups that had the same name.
func (p Point) sameGroup(q Point) bool {
	a, b := p.Labels[archive.GroupLabel], q.Labels[archive.GroupLabel]
	return p.Labels[archive.SiteLabel] == q.Labels[archive.SiteLabel] && (a == b || a == "" || b == "")
}
