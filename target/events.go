package target

import (
	"context"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/ship"
	"github.com/redoubt-dr/redoubt/target/history"
	"github.com/redoubt-dr/redoubt/timeline"
)

// hideReread hides the points that would show later writes because the delta has blocks that were
// copied a second time. It runs before the delta is committed, so such a point is never offered.
func (in *ingest) hideReread(ctx context.Context, it *item) error {
	first, whole, err := it.d.Reread()
	if first == nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, commitTimeout)
	defer cancel()
	return in.propose(ctx, catalog.HidePoints{Group: it.st.group, Epoch: it.d.Epoch, OwnerTerm: it.st.term,
		After: first.LSN - 1, Whole: whole, Since: history.TimeIn(&it.seg, it.d, first.Time), Now: in.now().UnixNano()})
}

// recordBookmarks records the bookmarks of a delta before the delta is committed, so that every
// committed bookmark has its name.
func (in *ingest) recordBookmarks(ctx context.Context, it *item) error {
	marks := in.marksIn(it)
	if len(marks) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, commitTimeout)
	defer cancel()
	return in.propose(ctx, catalog.AddMarks{Group: it.st.group, Marks: marks})
}

// marksAtOnce is the largest burst of bookmarks. Beyond it one bookmark a second gets a name, so
// that a flood does not push out older names (catalog.MaxBookmarks). The rate is measured by the
// times of the writes, so a backlog after an outage is not a flood.
const marksAtOnce = 1024

func (in *ingest) marksIn(it *item) (out []timeline.Bookmark) {
	flood := 0
	for i := range it.d.Entries {
		e := &it.d.Entries[i]
		if e.Kind != redoubt.KindBookmark || !e.HasData() {
			continue
		}
		b, err := bookmarkOf(it.d, e)
		at := history.TimeIn(&it.seg, it.d, e.Time)
		if err == nil && in.floods(it.st.group, len(out), at) {
			flood++
			continue
		}
		if err != nil { // the point is as good as others, it has no name
			in.logger.Warn("cannot decode a bookmark; its recovery point is kept without a name", "group", it.st.group, "lsn", e.LSN, "err", err)
			continue
		}
		out = append(out, timeline.Bookmark{Position: redoubt.Position{Epoch: it.d.Epoch, LSN: e.LSN},
			Time: at, Bookmark: b})
	}
	if flood > 0 {
		in.complaints.Warn(in.logger, time.Now(), "flood "+string(it.st.group), "the host creates bookmarks too fast; their recovery points are kept without names", "group", it.st.group, "bookmarks", flood, "up_to", it.d.Last)
	}
	return out
}

// floods reports whether a bookmark of the time at, before which there are n that the
// catalog does not have yet, is one too many.
func (in *ingest) floods(id redoubt.GroupID, n int, at int64) bool {
	if n >= marksAtOnce {
		return true
	}
	old, ok := in.catalog.NewestMark(id, marksAtOnce-1-n)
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

// recordDisks records the disks that the delta resizes, adds or removes. It runs before the delta
// is committed, so that the disks of every point are known.
func (in *ingest) recordDisks(ctx context.Context, it *item) error {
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
	for batch := range slices.Chunk(events, catalog.MaxBatch) {
		var c catalog.Command = catalog.NoteDisks{Group: it.st.group, OwnerTerm: it.st.term, Events: batch}
		if change {
			c = catalog.ChangeDisks{Group: it.st.group, OwnerTerm: it.st.term, Events: batch}
		}
		if err := in.propose(ctx, c); err != nil {
			return err
		}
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
