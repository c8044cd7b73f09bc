package catalog

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/timeline"
)

// AddMarks names points of a group. The owner proposes it before the segment
// that holds the bookmarks, so no committed bookmark is unknown; a bookmark
// whose LSN is never committed is on no history and so never found. Repeated
// bookmarks change nothing. Result: nil.
type AddMarks struct {
	Group redoubt.GroupID
	Marks []timeline.Bookmark
}

func (c AddMarks) kind() kind { return kindAddMarks }

func (c *AddMarks) code(cd *coder) {
	cd.groupID(&c.Group)
	cd.bookmarks(&c.Marks)
}

func (c AddMarks) check() error {
	if len(c.Marks) == 0 || len(c.Marks) > marksChunk {
		return invalid("add bookmarks of group", string(c.Group), fmt.Sprintf("%d of them", len(c.Marks)))
	}
	for i := range c.Marks {
		if err := redoubt.ValidName("bookmark", c.Marks[i].Name); err != nil {
			return err
		}
	}
	return nil
}

func (c AddMarks) apply(s *state) (any, error) {
	const op = "add bookmarks of group"
	g, err := s.group(op, c.Group)
	if err != nil {
		return nil, err
	}
	for i := range c.Marks {
		if p := c.Marks[i].Position; p.LSN == 0 || !known(g, p.Epoch) {
			return nil, invalid(op, string(g.ID), "position "+p.String())
		}
	}
	bs := s.marks[g.ID]
	for _, b := range c.Marks {
		at, there := timeline.Bookmarks(bs).Find(b.Position)
		if there {
			continue
		}
		// Never in place: a snapshot may be reading what is there.
		if at == len(bs) {
			bs = append(bs, b)
		} else {
			bs = slices.Insert(slices.Clone(bs), at, b)
		}
	}
	s.marks[g.ID] = s.withoutGone(g, bs)
	return nil, nil
}

func known(g *Group, e redoubt.Epoch) bool {
	_, ok := g.Lineage.Find(e)
	return ok
}

// marksSweep is how many bookmarks there are between two sweeps for those whose
// points retention has taken.
const marksSweep = 256

// withoutGone takes away, now and then, the bookmarks whose points are gone, and the oldest
// that are not locked if there are too many.
func (s *state) withoutGone(g *Group, bs []timeline.Bookmark) []timeline.Bookmark {
	if len(bs)%marksSweep != 0 && len(bs) <= MaxBookmarks {
		return bs
	}
	r := s.retention(g.ID)
	var left []timeline.Bookmark
	for i := range bs {
		if r.Has(g.Written(bs[i].Position)) {
			left = append(left, bs[i])
		}
	}
	excess, lock := len(left)-MaxBookmarks, cmp.Or(s.locks.of[g.ID], &Lock{})
	return slices.DeleteFunc(left, func(b timeline.Bookmark) bool {
		if excess <= 0 || lock.Has(b.Position) {
			return false
		}
		excess--
		return true
	})
}
