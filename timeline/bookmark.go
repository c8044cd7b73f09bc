package timeline

import (
	"slices"

	"github.com/redoubt-dr/redoubt"
)

// Bookmark is a point with a name.
type Bookmark struct {
	Position redoubt.Position `json:"position"`
	Time     int64            `json:"time"` // of the record, Unix nanoseconds
	redoubt.Bookmark
}

// Bookmarks are those of a group, by position. Their points may be gone, or not
// committed yet.
type Bookmarks []Bookmark

// Find returns the place of the bookmark at p, and whether there is one.
func (bs Bookmarks) Find(p redoubt.Position) (int, bool) {
	return slices.BinarySearchFunc(bs, p, func(b Bookmark, p redoubt.Position) int { return b.Position.Compare(p) })
}

// In returns the bookmarks of the stretch that match, the newest first, at most
// limit of them. Finding the stretch takes O(log n). Their labels are those that their thaws
// have left them, and confirmations are left out.
func (bs Bookmarks) In(st redoubt.Stretch, limit int, match func(*Bookmark) bool) (out []Bookmark) {
	for i, _ := bs.Find(redoubt.Position{Epoch: st.Epoch, LSN: st.To + 1}); i > 0 && len(out) < limit; i-- {
		b := &bs[i-1]
		if b.Position.Epoch != st.Epoch || b.Position.LSN <= st.From {
			break
		}
		if b.isConfirmation() {
			continue
		}
		if bs.thawRecord(i-1) != nil {
			b = new(*b)
			b.App = !b.App
		}
		if match(b) {
			out = append(out, *b)
		}
	}
	return out
}

// Marked returns the bookmarks of the path that match and whose points are there,
// the newest first, at most limit of them.
func (t *Timeline) Marked(path []redoubt.Stretch, limit int, match func(*Bookmark) bool) (out []Bookmark) {
	there := func(b *Bookmark) bool {
		_, in := t.Hidden(b.Position)
		return !in && b.Position.LSN >= t.Baseline && t.Tracks.Has(b.Position) && match(b) && (t.Exists == nil || t.Exists(b))
	}
	for _, st := range path {
		out = append(out, t.Bookmarks.In(st, limit-len(out), there)...)
	}
	return out
}
