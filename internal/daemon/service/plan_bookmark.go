package service

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/target/history"
	"github.com/redoubt-dr/redoubt/timeline"
)

// candidates are one group's bookmarks of the name that a run was given, the newest first.
type candidates struct {
	group redoubt.GroupID
	marks []timeline.Bookmark // at least one
}

// groupPoint is the point that a run opens for one group.
type groupPoint struct {
	point    string // as --at takes it
	warnings []string
}

// groupPoints returns the point of each group for a run at point. It differs from point only where
// a bookmark's name would otherwise mean different instants. opened has the positions that the run
// has opened already, so that a bookmark that is made meanwhile changes nothing.
func groupPoints(c *catalog.Catalog, groups []string, point string, opened map[string]string) (map[string]groupPoint, error) {
	out := map[string]groupPoint{}
	name, isBookmark := strings.CutPrefix(point, "bookmark:")
	var all []candidates
	for _, group := range groups {
		out[group] = groupPoint{point: point}
		id := redoubt.GroupID(group)
		g, ok := c.Group(id)
		if !ok || !isBookmark {
			continue
		}
		past, _ := c.Timeline(id)
		marks := past.Marked(g.Lineage.Path(g.Committed), math.MaxInt, func(b *timeline.Bookmark) bool {
			return b.Name == name && (opened[group] == "" || opened[group] == b.Position.String())
		})
		if len(marks) > 0 { // otherwise the group's own step reports that it has none
			all = append(all, candidates{id, marks})
		}
	}
	return out, chooseSet(name, all, out)
}

// startingPoints is groupPoints for a new run. It refuses a bookmark if any group's newest one of that
// name cannot be used: groupPoints knows only the stored ones, and might choose an older set for all
// groups. That is allowed only if a host does not answer, because its part of the newer set may never arrive.
func (s *plans) startingPoints(ctx context.Context, groups []string, point string) (map[string]groupPoint, error) {
	c := s.target.Node.Catalog()
	chosen, err := groupPoints(c, groups, point, nil)
	if !strings.HasPrefix(point, "bookmark:") {
		return chosen, err
	}
	for _, err := range askEach(groups, previewParallel, func(group string) error {
		g, _ := c.Group(redoubt.GroupID(group))
		if inCommonSet := chosen[group].point != point; inCommonSet && s.peers.askHostInDisaster(ctx, g) == nil {
			return nil
		}
		_, err := s.target.find(ctx, redoubt.GroupID(group), point)
		return err
	}) {
		// A group without any bookmark of that name fails only its own step.
		if errors.Is(err, history.ErrNewerBookmark) && errors.Is(err, redoubt.ErrState) {
			return nil, &redoubt.Error{Op: "run the plan at", Object: point, Err: err,
				Hint: "try again when the bookmark has been replicated, or specify a time instead; redoubt points GROUP --bookmarks shows the times of the stored bookmarks"}
		}
	}
	return groupPoints(s.target.Node.Catalog(), groups, point, nil) // A bookmark may have arrived meanwhile.
}

// chooseSet changes points so that all groups open one set of bookmarks, if their newest bookmarks
// belong to different ones. It refuses to mix two sets.
func chooseSet(name string, all []candidates, points map[string]groupPoint) error {
	if !slices.ContainsFunc(all, func(c candidates) bool { return c.marks[0].Set != all[0].marks[0].Set }) {
		return nil
	}
	if set := commonSet(all); !set.IsZero() {
		for _, c := range all {
			i := c.find(set)
			p := groupPoint{point: c.marks[i].Position.String()}
			if i > 0 {
				p.warnings = []string{fmt.Sprintf("using bookmark %s from %s, which all groups of the plan share, instead of the newer one from %s", name, markTime(c.marks[i]), markTime(c.marks[0]))}
			}
			points[string(c.group)] = p
		}
		return nil
	}
	first := all[slices.IndexFunc(all, func(c candidates) bool { return !c.marks[0].Set.IsZero() })]
	for _, c := range all {
		switch set := c.marks[0].Set; {
		case set.IsZero():
			points[string(c.group)] = groupPoint{point: "bookmark:" + name,
				warnings: []string{fmt.Sprintf("this group's bookmark %s from %s does not mark the same instant as group %s's bookmark from %s", name, markTime(c.marks[0]), first.group, markTime(first.marks[0]))}}
		case set != first.marks[0].Set:
			return &redoubt.Error{Op: "find bookmark", Object: name,
				Err: fmt.Errorf("groups %s (%s) and %s (%s) have bookmarks of this name from different times, and none was created for all groups of the plan at once: %w",
					first.group, markTime(first.marks[0]), c.group, markTime(c.marks[0]), redoubt.ErrInvalid),
				Hint: "specify a time instead, or a bookmark that was created for all groups of the plan at once"}
		}
	}
	return nil
}

// commonSet returns the newest set that has a bookmark in every group, or zero.
func commonSet(all []candidates) redoubt.SetID {
	for _, b := range all[0].marks {
		if !b.Set.IsZero() && !slices.ContainsFunc(all, func(c candidates) bool { return c.find(b.Set) < 0 }) {
			return b.Set
		}
	}
	return redoubt.SetID{}
}

func (c candidates) find(set redoubt.SetID) int {
	return slices.IndexFunc(c.marks, func(b timeline.Bookmark) bool { return b.Set == set })
}

func markTime(b timeline.Bookmark) string { return time.Unix(0, b.Time).UTC().Format(time.RFC3339) }
