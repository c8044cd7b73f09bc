package systest

import (
	"strings"
	"testing"
	"time"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

// A command that arrives while a new site elects its first leader must not be undone by the site's defaults.
func TestFirstCommandOutlastsTheDefaults(t *testing.T) {
	b := bareBed(t)
	t1 := b.site.Targets[0]
	_, err := b.setUp(t1, "site", "init")
	b.must(err)
	b.must(t1.Start())
	checklist := make(chan string, 1)
	go func() { // Its first answer must not describe a site without keys and nodes.
		defer close(checklist)
		for b.ctx.Err() == nil {
			if out, err := b.site.Run(b.ctx, "site", "checklist", "--socket", t1.AdminSocket()); err == nil {
				checklist <- out
				return
			}
		}
	}()
	b.until(func() bool { return b.site.Call(b.ctx, t1, nil, "safeguards", "set", "--delay", "30d") == nil })
	if out := <-checklist; !strings.Contains(out, "key verify") || !strings.Contains(out, "has 1 node") {
		t.Errorf("the first checklist is:\n%s", out)
	}
	b.until(func() bool {
		keys := &adminv1.GetKeysResponse{}
		return b.site.Call(b.ctx, t1, keys, "key", "status") == nil && keys.Encrypt
	})
	got := &adminv1.GetSafeguardsResponse{}
	if b.must(b.site.Call(b.ctx, t1, got, "safeguards", "show")); got.Delay.AsDuration() != 30*24*time.Hour {
		t.Errorf("the delay is %s", got.Delay.AsDuration())
	}
}
