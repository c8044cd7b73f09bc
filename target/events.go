package target

import (
	"context"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/ship"
	"github.com/redoubt-dr/redoubt/target/history"
)

// nameMarks tells the catalog the bookmarks of a delta, before the delta is
// committed: so no committed bookmark is without its name.
func (s *Store) nameMarks(ctx context.Context, it *item) error {
	marks := s.marksIn(it)
	if len(marks) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, commitTimeout)
	defer cancel()
	_, err := s.node.Propose(ctx, catalog.AddMarks{Group: it.st.group, Marks: marks})
	return err
}

// marksAtOnce is how many bookmarks may be of one moment. Beyond that a source gets a
// name for one a second, by the times of its writes: so a flood does not take the
// names of older ones away (catalog.MaxBookmarks), and what comes late after a cut
// is no flood.
const marksAtOnce = 1024

func (s *Store) marksIn(it *item) (out []catalog.Bookmark) {
	flood := 0
	for i := range it.d.Entries {
		e := &it.d.Entries[i]
		if e.Kind != redoubt.KindBookmark || !e.HasData() {
			continue
		}
		b, err := bookmarkOf(it.d, e)
		at := history.TimeIn(&it.seg, it.d, e.Time)
		if err == nil && s.floods(it.st.group, len(out), at) {
			flood++
			continue
		}
		if err != nil { // the point is as good as others, it has no name
			s.o.Logger.Warn("a bookmark cannot be read", "group", it.st.group, "lsn", e.LSN, "err", err)
			continue
		}
		out = append(out, catalog.Bookmark{Position: redoubt.Position{Epoch: it.d.Epoch, LSN: e.LSN},
			Time: at, Bookmark: b})
	}
	if flood > 0 {
		s.complaints.Warn(s.o.Logger, time.Now(), "flood "+string(it.st.group), "bookmarks come too fast, and get no names", "group", it.st.group, "bookmarks", flood, "up_to", it.d.Last)
	}
	return out
}

// floods reports whether a bookmark of the time at, before which there are n that the
// catalog does not have yet, is one too many.
func (s *Store) floods(id redoubt.GroupID, n int, at int64) bool {
	if n >= marksAtOnce {
		return true
	}
	old, ok := s.catalog.NewestMark(id, marksAtOnce-1-n)
	return ok && at-old.Time < int64(marksAtOnce*time.Second)
}

// bookmarkOf reads a bookmark out of a whole delta.
func bookmarkOf(d *ship.Delta, e *ship.Entry) (redoubt.Bookmark, error) {
	ref := d.Blocks()[e.Block]
	raw, err := ship.InflateBlock(ref, d.Encoded()[ref.Off:][:ref.Len], nil)
	if err != nil {
		return redoubt.Bookmark{}, err
	}
	return redoubt.ParseBookmark(raw[e.BlockOff:][:e.DataLen])
}

// noteDisks tells the catalog which disks are another size, have joined or have
// left from a write of the delta on, before the delta is committed: so no point
// exists whose disks are not known.
func (s *Store) noteDisks(ctx context.Context, it *item) error {
	var events []catalog.DiskEvent
	change := false
	for i := range it.d.Entries {
		e := &it.d.Entries[i]
		d := redoubt.Disk{ID: e.Disk, Size: e.Extent.Off}
		switch e.Kind {
		case redoubt.KindResize:
		case redoubt.KindJoin:
			d.Name, change = it.st.names[e.Disk], true
		case redoubt.KindLeave:
			d.Size, change = 0, true
		default:
			continue
		}
		events = append(events, catalog.DiskEvent{Epoch: it.d.Epoch, LSN: e.LSN, Disk: d})
	}
	for len(events) > 0 {
		n := min(len(events), catalog.MaxBatch)
		var c catalog.Command = catalog.NoteDisks{Group: it.st.group, OwnerTerm: it.st.term, Events: events[:n]}
		if change {
			c = catalog.ChangeDisks{Group: it.st.group, OwnerTerm: it.st.term, Events: events[:n]}
		}
		if _, err := s.node.Propose(ctx, c); err != nil {
			return err
		}
		events = events[n:]
	}
	return nil
}

// diskNames are the names that a hello gives to disks.
func diskNames(h *ship.Hello) map[redoubt.DiskID]string {
	names := map[redoubt.DiskID]string{}
	for _, list := range [][]redoubt.Disk{h.Gone, h.Disks} {
		for _, d := range list {
			names[d.ID] = d.Name
		}
	}
	return names
}

// noteSectors tells the catalog in which sectors the content of disks counts, so
// that their points are exported with these.
func (s *Store) noteSectors(ctx context.Context, id redoubt.GroupID, disks []redoubt.Disk) error {
	told := catalog.SectorsOf(disks)
	if s.catalog.SectorsOf(id).Covers(told) {
		return nil
	}
	_, err := s.node.Propose(ctx, catalog.NoteSectors{Group: id, Sectors: told})
	return err
}
