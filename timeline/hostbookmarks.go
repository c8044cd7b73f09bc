package timeline

import (
	"slices"

	"github.com/redoubt-dr/redoubt"
)

// MaxHostBookmarks is how many of its newest bookmarks a host remembers.
const MaxHostBookmarks = 256

// HostBookmark is a bookmark as its host remembers it. The secondary site may not have it.
type HostBookmark struct {
	Name     string           `json:"name"`
	Position redoubt.Position `json:"position"`
	Set      string           `json:"set,omitempty"` // of a multi-group bookmark, as SetID.String writes it
}

// HostBookmarks are the newest bookmarks that a host has confirmed, newest first.
type HostBookmarks []HostBookmark

// With returns the list with b as its newest entry. It replaces the earlier ones of its name, unless
// it belongs to a set, which may still fail in another group.
func (bs HostBookmarks) With(b HostBookmark) HostBookmarks {
	out := HostBookmarks{b}
	for _, old := range bs {
		replaced := old.Name == b.Name && b.Set == ""
		if !replaced && len(out) < MaxHostBookmarks {
			out = append(out, old)
		}
	}
	return out
}

// Newest returns the position of the newest bookmark of a name, or zero. A multi-group bookmark counts
// only if its set exists.
func (bs HostBookmarks) Newest(name string, exists func(redoubt.SetID) bool) redoubt.Position {
	i := slices.IndexFunc(bs, func(b HostBookmark) bool {
		if b.Name != name || b.Set == "" {
			return b.Name == name
		}
		set, err := redoubt.ParseSetID(b.Set)
		return err == nil && exists(set)
	})
	if i < 0 {
		return redoubt.Position{}
	}
	return bs[i].Position
}
