package source

import (
	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/timeline"
)

// A bookmark reaches the secondary site in the order of writes, so it can be far behind. The host
// therefore also remembers where its newest bookmarks are, and the site checks a name against that
// list (target/history/hostbookmarks.go).

const recentBookmarksKey = "bookmarks"

// RecentBookmarks returns the newest bookmarks that this host has confirmed, without scheduled ones.
func (g *Group) RecentBookmarks() (timeline.HostBookmarks, error) {
	all, _, err := loadState[timeline.HostBookmarks](g.core, recentBookmarksKey)
	return all, err
}

// BookmarkChanges counts how often RecentBookmarks has changed since the group was opened.
func (g *Group) BookmarkChanges() uint64 { return g.recentChanges.Load() }

// changeRecentBookmarks durably replaces the list. change returns nil to leave it as it is.
func (c *core) changeRecentBookmarks(change func(timeline.HostBookmarks) timeline.HostBookmarks) error {
	c.recentMu.Lock()
	defer c.recentMu.Unlock()
	all, _, err := loadState[timeline.HostBookmarks](c, recentBookmarksKey)
	if err != nil {
		return err
	}
	if all = change(all); all == nil {
		return nil
	}
	defer c.recentChanges.Add(1)
	return c.putState(recentBookmarksKey, all)
}

// rememberBookmark adds the durable bookmark at p to the list.
func (c *core) rememberBookmark(b redoubt.Bookmark, p redoubt.Position) error {
	entry := timeline.HostBookmark{Name: b.Name, Position: p}
	if !b.Set.IsZero() {
		entry.Set = b.Set.String()
	}
	return c.changeRecentBookmarks(func(all timeline.HostBookmarks) timeline.HostBookmarks { return all.With(entry) })
}

// carryBookmarksOver moves the bookmarks that the site has not stored into the current epoch of
// next. After a cancelled failover, the journal's remaining records are sent in that epoch.
func (c *core) carryBookmarksOver(next redoubt.Lineage) error {
	return c.changeRecentBookmarks(func(all timeline.HostBookmarks) timeline.HostBookmarks {
		for i, b := range all {
			if b.Position.Epoch == c.journal.Epoch() && !next.Contains(b.Position) {
				all[i].Position.Epoch = next.Current()
			}
		}
		return all
	})
}
