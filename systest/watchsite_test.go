package systest

import (
	"context"
	"slices"
	"strings"
	"testing"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

// A watcher hears of what is done at another node, and does not keep its own from stopping.
func TestWatchSite(t *testing.T) {
	b := newBed(t)
	b.linked(groupName)
	watched, other := b.site.Targets[0], b.site.Targets[1]
	c, err := admin.Dial("unix:"+watched.AdminSocket(), nil)
	b.must(err)
	defer c.Close()
	ctx, cancel := context.WithTimeout(b.ctx, 8*patience)
	defer cancel()
	stream, err := c.WatchSite(ctx, &adminv1.WatchSiteRequest{})
	b.must(err)
	defer stream.Close()
	hear := func(what string, ok func(*adminv1.WatchSiteResponse) bool) {
		t.Helper()
		for stream.Receive() {
			if ok(stream.Msg()) {
				return
			}
		}
		t.Fatalf("nothing of %s: %v", what, stream.Err())
	}
	hear("a quiet site", func(m *adminv1.WatchSiteResponse) bool { return len(m.Groups)+len(m.Changed) == 0 })
	b.must(b.site.Call(b.ctx, other, nil, "failover", "planned", groupName))
	hear("the job", func(m *adminv1.WatchSiteResponse) bool { return slices.Contains(m.Changed, "jobs") })
	b.must(b.site.Call(b.ctx, other, nil, "failover", "commit", groupName))
	b.fenced()
	b.must(b.site.Call(b.ctx, other, nil, "reverse", groupName))
	hear("the way home", func(m *adminv1.WatchSiteResponse) bool { return len(m.Groups) == 1 && m.Groups[0].Reverse.GetInSync() })

	b.must(watched.Stop(patience))
	for stream.Receive() {
	}
	if err := stream.Err(); err == nil || !strings.Contains(err.Error(), "redoubtd is shutting down") {
		t.Errorf("the stream ends with %v", err)
	}
}
