package target

import (
	"testing"

	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/seeded"
	"github.com/redoubt-dr/redoubt/ship"
)

// Two handshakes carry the same request, and both have read the group before either changes it.
func TestRequestArrivesTwice(t *testing.T) {
	clk := &clock{}
	clk.set(day1())
	f := newFeed(t, newSiteAt(t, 3, clk.now), clk, seeded.Rand(t))
	f.baseline()
	paused, err := f.owner.store.Operate(t.Context(), f.group, catalog.OpPause, "operator/ann", "")
	noErr(t, err)
	for range 2 {
		g := paused
		if a := f.owner.store.answer(t.Context(), &g, &ship.Ask{Op: ship.AskResume}); a.Refused != "" || g.State != catalog.StateProtected {
			t.Errorf("the state is %s, and the refusal is %q", g.State, a.Refused)
		}
	}
}
