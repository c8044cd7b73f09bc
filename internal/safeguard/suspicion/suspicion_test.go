package suspicion

import (
	"testing"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/timeline"
)

func TestOpenSuspicionsAreNeverPushedOut(t *testing.T) {
	g := &catalog.Group{Lineage: redoubt.Lineage{{Epoch: 1}}}
	s := Suspicion{Suspicion: timeline.Suspicion{Onset: redoubt.Position{Epoch: 1, LSN: 9}}}
	var l List
	for range 2 * maxPerGroup {
		l = l.Add(g, s)
	}
	if len(l) != maxPerGroup || l[0].Number != 1 {
		t.Fatalf("%d suspicions, from number %d", len(l), l[0].Number)
	}
	// latest-clean goes by the first, so that one goes last.
	l.Find(1).State, l.Find(5).State, l.Find(7).State = Resolved, Dismissed, Resolved
	for _, number := range []uint32{5, 7} {
		if l = l.Add(g, s); l.Find(1) == nil || l.Find(number) != nil || len(l) != maxPerGroup {
			t.Errorf("the new suspicion did not replace number %d: %v", number, l)
		}
	}
}
