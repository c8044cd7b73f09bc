package main

import (
	"context"
	"fmt"
	"time"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

// namesakesLimit bounds how long a failover waits to hear of a name's other points.
const namesakesLimit = 3 * time.Second

// namesakes counts the bookmarks of each name.
func namesakes(all []*adminv1.Bookmark) map[string]int {
	n := map[string]int{}
	for _, b := range all {
		n[b.Name]++
	}
	return n
}

// warnOfNamesakes says that a bookmark's name is that of several points. Whoever
// cannot list them opens the newest without a word.
func (a *app) warnOfNamesakes(ctx context.Context, group, name string) {
	if name == "" {
		return
	}
	r, _ := query(ctx, a, namesakesLimit, (*admin.Client).ListBookmarks, &adminv1.ListBookmarksRequest{Group: group, Limit: 10_000})
	if n := namesakes(r.GetBookmarks())[name]; n > 1 {
		a.warn([]string{fmt.Sprintf("%d bookmarks are named %s, and the newest is used; to choose another, run redoubt points %s --bookmarks and pass its POINT to --at", n, name, group)})
	}
}
