package source

import (
	"slices"
	"testing"
	"testing/synctest"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/testkit/simulator/memnet"
	"github.com/redoubt-dr/redoubt/timeline"
)

func TestRecentBookmarksSurviveARestartAndACancelledFailover(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := nbdConfig(t, "")
		cfg.ListenUnix = memnet.New().Attach("host1").Listen
		h, g := openOne(t, cfg)
		at := map[string]redoubt.Position{}
		for _, name := range []string{"deploy", "stored", "deploy"} {
			b, err := g.Bookmark(t.Context(), name, BookmarkCrash)
			if err != nil {
				t.Fatal(err)
			}
			at[name] = b.Position
		}
		if err := h.Close(); err != nil {
			t.Fatal(err)
		}
		h, g = openOne(t, cfg)
		defer h.Close()
		want := timeline.HostBookmarks{{Name: "deploy", Position: at["deploy"]}, {Name: "stored", Position: at["stored"]}}
		if got, err := g.RecentBookmarks(); err != nil || !slices.Equal(got, want) {
			t.Errorf("after a restart: %v, %v; want %v", got, err, want)
		}
		if err := g.carryBookmarksOver(redoubt.Lineage{{Epoch: 1}, {Epoch: 3, Parent: 1, At: at["stored"].LSN}}); err != nil {
			t.Fatal(err)
		}
		want[0].Position.Epoch = 3
		if got, err := g.RecentBookmarks(); err != nil || !slices.Equal(got, want) {
			t.Errorf("after a cancelled failover: %v, %v; want %v", got, err, want)
		}
	})
}
