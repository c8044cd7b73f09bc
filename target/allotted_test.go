package target

import (
	"errors"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/seeded"
	"github.com/redoubt-dr/redoubt/target/thin"
	"github.com/redoubt-dr/redoubt/timeline"
)

// What site policies allot goes before the node's default, and while it cannot be read
// nothing is pruned.
func TestAllottedRetentionGoesFirst(t *testing.T) {
	c := &clock{}
	c.set(day1())
	f := newFeed(t, newSiteAt(t, 3, c.now), c, seeded.Rand(t))
	f.baseline()
	f.burst(8, time.Second)
	old := f.position(redoubt.LSN(len(f.all) - 4))
	c.add(time.Hour)
	f.burst(8, time.Second)
	for _, step := range []struct {
		allotted *timeline.Policy
		err      error
		kept     bool
	}{{nil, redoubt.ErrState, true}, {&timeline.Policy{Every: 2 * time.Hour}, nil, true}, {nil, nil, false}} {
		o := f.owner.store.thinning()
		o.Policy = &timeline.Policy{Every: time.Minute}
		o.Allotted = func(*catalog.Catalog, *catalog.Group) (*timeline.Policy, error) { return step.allotted, step.err }
		_, err := thin.New(t.Context(), o).Begin(t.Context(), f.group)
		if r := f.owner.node.Catalog().Retention(f.group); !errors.Is(err, step.err) || r.Has(old) != step.kept {
			t.Fatalf("%+v: the policy is %s, the point is kept: %v; %v", step, r.Policy, r.Has(old), err)
		}
	}
}
