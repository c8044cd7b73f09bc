package target

import (
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/seeded"
	"github.com/redoubt-dr/redoubt/ship"
	"github.com/redoubt-dr/redoubt/timeline"
)

// A catch-up ends only after the writes that were made while it read the disks. A host that
// reconnects before those have arrived continues, without a resynchronisation.
func TestReconnectAtTheEndOfACatchUp(t *testing.T) {
	clk := &clock{}
	clk.set(day1())
	f := newFeed(t, newSiteAt(t, 3, clk.now), clk, seeded.Rand(t))
	f.baseline()
	g, _ := f.owner.node.Catalog().Group(f.group)
	_, err := f.owner.node.Propose(t.Context(), catalog.OpenGap{Group: g.ID, Epoch: 1, OwnerTerm: g.OwnerTerm, After: g.Committed.LSN, Cause: timeline.GapOverflow})
	noErr(t, err)

	const later = 3
	b, now := ship.NewBuilder(f.group, 1, ship.NewCompressor(ship.CodecS2)), clk.now().UnixNano()
	f.all = append(f.all, written{time: now})
	end := redoubt.LSN(len(f.all))
	noErr(t, b.Baseline(end, now, end+later))
	f.commit(b)
	f.st.Close()

	f.connect()
	f.burst(later, time.Second)
	if g, _ = f.owner.node.Catalog().Group(f.group); g.Epoch != 1 || g.State != catalog.StateProtected {
		t.Errorf("the group is %s in epoch %d", g.State, g.Epoch)
	}
}
