package history

// The name of a bookmark means the newest bookmark of that name on the group's host. Bookmarks arrive
// in the order of writes, so the newest one in the catalog may be an older one.
//
//  1. The host remembers the positions of its newest bookmarks, also across restarts.
//  2. It reports that list whenever it changes, outside the replication stream. A catalog document
//     keeps the last report.
//  3. Find asks the host for the list. If the host does not answer, it uses the document, and warns.
//  4. If the list has a newer bookmark than the catalog, Find waits briefly for it if it may arrive.
//     Then it refuses. It never chooses the older bookmark.

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/site/document"
	"github.com/redoubt-dr/redoubt/timeline"
)

const (
	// bookmarkWait is how long Find waits for a bookmark that is on its way.
	bookmarkWait = 5 * time.Second
	bookmarkPoll = 50 * time.Millisecond
)

// ErrNewerBookmark is wrapped by the error for a name whose newest bookmark cannot be used.
var ErrNewerBookmark = errors.New("the host's newest bookmark of this name")

// BookmarkReport is what a host reports of one group's bookmarks.
type BookmarkReport struct {
	Group     redoubt.GroupID        `json:"group"`
	UUID      string                 `json:"uuid"`
	Bookmarks timeline.HostBookmarks `json:"bookmarks"`
}

var bookmarkReports = document.Versioned[BookmarkReport]("host-bookmarks")

// Documents returns the changes of the catalog that store the report of the named host.
func (r BookmarkReport) Documents(c *catalog.Catalog, host string) ([]catalog.Document, error) {
	if g, ok := c.Group(r.Group); !ok || g.UUID != r.UUID || g.Source != host {
		return nil, fmt.Errorf("%s is not the host of the reported group: %w", host, redoubt.ErrDenied)
	}
	invalid := func(b timeline.HostBookmark) bool {
		_, err := redoubt.ParseSetID(b.Set)
		return redoubt.ValidName("bookmark", b.Name) != nil || b.Set != "" && err != nil
	}
	if len(r.Bookmarks) > timeline.MaxHostBookmarks || slices.ContainsFunc(r.Bookmarks, invalid) {
		return nil, fmt.Errorf("the reported list of bookmarks is too long or malformed: %w", redoubt.ErrInvalid)
	}
	docs, err := bookmarkReports.Put(c, string(r.Group), &r)
	return append(docs, bookmarkReports.Orphans(c)...), err
}

// AskHost returns the list of a group's host. It must give up soon, because a failover may be waiting.
// Its error says why the list is not known, and completes "the host ...".
type AskHost func(context.Context, *catalog.Group) (timeline.HostBookmarks, error)

// SetAskHost tells Find how to reach hosts. Until then, it uses only their reports.
func (h *History) SetAskHost(ask AskHost) { h.askHost.Store(&ask) }

// hostBookmark is what is known of the newest bookmark of one name on a group's host.
type hostBookmark struct {
	position redoubt.Position // zero if none is known
	answered bool             // the host has just said so
	warnings []string
}

// newestOnHost asks a group's host for a bookmark, or else looks it up in the host's last report.
func (h *History) newestOnHost(ctx context.Context, g *catalog.Group, name string) (b hostBookmark) {
	var list timeline.HostBookmarks
	if ask := h.askHost.Load(); ask != nil && hostWrites(g) {
		var err error
		list, err = (*ask)(ctx, g)
		b.answered = err == nil
		if err != nil {
			b.warnings = []string{fmt.Sprintf("host %s may have a newer bookmark %s than the secondary site knows of: the host %v", g.Source, name, err)}
		}
	}
	if !b.answered {
		r, _ := bookmarkReports.Value(h.o.Catalog, string(g.ID)) // The site's health reports an unreadable document.
		if r.UUID == g.UUID {
			list = r.Bookmarks
		}
	}
	b.position = list.Newest(name, func(id redoubt.SetID) bool {
		_, ok := h.o.Catalog.Set(id)
		return ok
	})
	if leftBehind := hostWrites(g) && !g.Lineage.Contains(b.position); leftBehind { // by a rollback or a failback
		b.position = redoubt.Position{}
	}
	return b
}

func hostWrites(g *catalog.Group) bool { return g.Writer == catalog.SourceWriter(g.Source) }

// stored reports whether the site has the writes up to p.
func (h *History) stored(id redoubt.GroupID, p redoubt.Position) bool {
	head, _ := h.o.Catalog.Head(id, p.Epoch)
	return p.LSN <= head
}

// awaitBookmark waits briefly for a bookmark that may be on its way.
func (h *History) awaitBookmark(ctx context.Context, g *catalog.Group, b hostBookmark) {
	if !b.answered || g.Held() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, bookmarkWait)
	defer cancel()
	for !h.stored(g.ID, b.position) && uptime.Sleep(ctx, bookmarkPoll) == nil {
	}
}

// findBookmark is Find for the name of a bookmark.
func (h *History) findBookmark(ctx context.Context, g *catalog.Group, spec timeline.PointSpec) (Found, error) {
	onHost := h.newestOnHost(ctx, g, spec.Bookmark)
	h.awaitBookmark(ctx, g, onHost)
	arrived := h.stored(g.ID, onHost.position) // before the search, during which it may arrive
	found, err := h.findStored(ctx, g.ID, spec)
	found.Warnings = onHost.warnings
	onlyMissing := errors.Is(err, redoubt.ErrNotFound) && !arrived
	if err != nil && !onlyMissing || found.Position.LSN >= onHost.position.LSN {
		return found, err
	}
	why, hint := h.whyNotUsable(g, onHost, arrived)
	cause := redoubt.ErrNotFound
	if err == nil {
		cause = redoubt.ErrState
		hint += fmt.Sprintf("to use the older bookmark of this name, from %s, give %s as the recovery point", found.Time.UTC().Format(time.RFC3339), found.Position)
	} else {
		hint += "run redoubt points " + string(g.ID) + " to see the recovery points"
	}
	return Found{}, &redoubt.Error{Op: "find bookmark " + spec.Bookmark + " of group", Object: string(g.ID), Hint: hint,
		Err: fmt.Errorf("%w, at position %s, %s: %w", ErrNewerBookmark, onHost.position, why, cause)}
}

// whyNotUsable explains why the name does not select the host's bookmark. hint is empty or ends in "; ".
func (h *History) whyNotUsable(g *catalog.Group, b hostBookmark, arrived bool) (why, hint string) {
	const notArrived = "has not reached the secondary site"
	switch {
	case arrived && h.Check(g, b.position) == nil && !g.Lineage.Contains(b.position):
		return "is on a branch that the failover left behind", fmt.Sprintf("to use it, give %s as the recovery point; ", b.position)
	case arrived:
		return "is not kept as a recovery point with that name", ""
	case !hostWrites(g):
		return "had not reached the secondary site before the failover", ""
	case g.State == catalog.StatePaused:
		return notArrived + ", because replication is paused", fmt.Sprintf("run redoubt group resume %s, and try again when replication has caught up; ", g.ID)
	case b.answered:
		return notArrived, fmt.Sprintf("try again when redoubt status %s shows that replication has caught up; ", g.ID)
	}
	return notArrived + ", and the host does not answer", "if the host is running, try again when replication has caught up; "
}
