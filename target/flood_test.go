package target

import (
	"fmt"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/seeded"
	"github.com/redoubt-dr/redoubt/timeline"
)

// A host that floods its group with bookmarks does not erase the names of good ones,
// and those that it makes at a sane rate afterwards have theirs.
func TestFloodOfBookmarks(t *testing.T) {
	clk := &clock{}
	clk.set(day1())
	f := newFeed(t, newSiteAt(t, 3, clk.now), clk, seeded.Rand(t))
	f.baseline()
	f.burst(3, time.Second, markOf(redoubt.Bookmark{Name: "before-upgrade"}))
	good := redoubt.LSN(len(f.all))
	for n := 0; n < 6*marksAtOnce; {
		var ws []redoubt.Write
		for range marksAtOnce {
			ws = append(ws, markOf(redoubt.Bookmark{Name: fmt.Sprintf("x%d", n)}))
			n++
		}
		f.burst(1, time.Millisecond, ws...)
	}
	if got := len(f.owner.node.Catalog().Bookmarks(f.group, redoubt.Stretch{Epoch: 1, To: redoubt.LSN(len(f.all))}, catalog.MaxBookmarks, nil)); got > marksAtOnce {
		t.Errorf("%d bookmarks have names", got)
	}
	f.resolves(timeline.PointSpec{Bookmark: "before-upgrade"}, good)
	clk.add(marksAtOnce * time.Second)
	f.burst(1, time.Second, markOf(redoubt.Bookmark{Name: "afterwards"}))
	f.resolves(timeline.PointSpec{Bookmark: "afterwards"}, redoubt.LSN(len(f.all)))
}

// A hold of a group that is not protected ends: nothing is written there, so somebody
// says what time it is.
func TestHoldOfAnUnprotectedGroup(t *testing.T) {
	clk := &clock{}
	clk.set(day1())
	f := newFeed(t, newSiteAt(t, 3, clk.now), clk, seeded.Rand(t))
	f.baseline()
	_, err := f.owner.node.Propose(t.Context(), catalog.SetPin{Group: f.group, Pin: timeline.Pin{Name: "audit", Kind: timeline.PinHold, Position: f.position(redoubt.LSN(len(f.all))), Until: clk.now().Add(24 * time.Hour).UnixNano()}})
	noErr(t, err)
	operate := func(op catalog.Operation) error {
		_, err := f.owner.store.Operate(t.Context(), f.group, op, "operator/ann", "")
		return err
	}
	noErr(t, operate(catalog.OpUnprotect))
	confirm := func() {
		t.Helper()
		_, err := f.owner.store.Retention().ConfirmClock(t.Context(), f.group)
		noErr(t, err)
	}
	clk.add(23 * time.Hour)
	confirm()
	isErr(t, operate(catalog.OpDeletePoints), redoubt.ErrState)
	clk.add(2 * time.Hour)
	confirm()
	noErr(t, operate(catalog.OpDeletePoints))
}
