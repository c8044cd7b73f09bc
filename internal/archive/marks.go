package archive

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/redoubt-dr/redoubt"
)

// Marks are warnings about a point. A manifest cannot change, so each group has a document with the
// marks that replace those of its manifests, by the points' IDs.
type Marks struct {
	Suspect bool `json:"suspect,omitempty"` // it may contain data that ransomware has encrypted
	Damaged bool `json:"damaged,omitempty"` // the site has found data of it missing or altered
}

// Labels of a point.
const (
	SiteLabel  = "site" // the cluster that archived it
	GroupLabel = "uuid" // of its group; versions that knew no marks did not write it
)

// Covers reports whether p is a copy of the same recovery point as q, and is kept at least as long.
func (p Point) Covers(q Point) bool {
	return p.Group == q.Group && p.Position == q.Position && p.Time.Equal(q.Time) && !p.Until.Before(q.Until)
}

func marksDocument(group redoubt.GroupID) string { return "marks " + string(group) }

// ReadMarks brings the marks of points up to date. If a document cannot be read, it uses the
// revision before it, and also returns the error.
func (a *Archive) ReadMarks(ctx context.Context, points []Point) (problem error) {
	marks, read := map[string]Marks{}, map[redoubt.GroupID]bool{}
	for i, p := range points {
		if !read[p.Group] {
			revisions, err := a.Documents(ctx, marksDocument(p.Group))
			read[p.Group], problem = true, cmp.Or(problem, err)
			for _, d := range revisions {
				err := a.ReadDocument(ctx, d, &marks)
				if problem = cmp.Or(problem, err); !errors.Is(err, errDamaged) {
					break
				}
			}
		}
		if m, ok := marks[p.ID]; ok {
			points[i].Marks = m
		}
	}
	for i, p := range points {
		points[i].Replaced = p.Damaged && slices.ContainsFunc(points, func(q Point) bool { return !q.Damaged && q.Covers(p) })
	}
	return problem
}

// UpdateMarks marks the group's incomplete points as damaged, lets change edit the marks of each
// point, and stores the result.
func (a *Archive) UpdateMarks(ctx context.Context, group redoubt.GroupID, change func(*Point)) error {
	l, err := a.List(ctx, group)
	if err := cmp.Or(err, l.Refusal); err != nil {
		return err
	}
	points := slices.Clone(l.Points)
	if err := a.ReadMarks(ctx, points); err != nil && !errors.Is(err, errDamaged) {
		return err
	}
	incomplete, err := a.Incomplete(ctx, group, points)
	if err != nil {
		return err
	}
	marks := map[string]Marks{}
	for i, p := range points {
		p.Damaged = incomplete[p.ID] || p.Replaced
		p.Suspect = p.Suspect || i > 0 && points[i-1].Suspect && p.Covers(points[i-1]) // A repair does not make it clean.
		if change(&p); p.Marks != l.Points[i].Marks {
			marks[p.ID] = p.Marks
		}
	}
	return a.PutDocument(ctx, marksDocument(group), marks)
}
