package target

import (
	"testing"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/ship"
)

func TestEpochNumberUsedAgain(t *testing.T) {
	cancelled := redoubt.Lineage{{Epoch: 1}, {Epoch: 2, Parent: 1, At: 11}, {Epoch: 3, Parent: 1, At: 11}}
	failedBack := redoubt.Lineage{{Epoch: 1}, {Epoch: 2, Parent: 1, At: 7}, {Epoch: 3, Parent: 2, At: 9}}
	g := &catalog.Group{Epoch: 3, Lineage: cancelled, Committed: redoubt.Position{Epoch: 3, LSN: 11}}
	reason := func(l redoubt.Lineage) string {
		return mismatch(g, &catalog.Binding{}, &catalog.Lives{}, &ship.Hello{Epoch: 3, Lineage: l, Head: 20, Tail: 1}, "")
	}
	if got := reason(cancelled); got != "" {
		t.Errorf("a source of the same history is refused: %s", got)
	}
	if reason(failedBack) == "" {
		t.Error("a source whose epoch 3 began at another point may continue")
	}
}
