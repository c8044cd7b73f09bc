package target

import (
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/seeded"
	"github.com/redoubt-dr/redoubt/timeline"
)

// Pruning keeps the content of locked points under the shortest policy, with all clocks a year ahead.
func TestLockedPointsSurvivePruning(t *testing.T) {
	c := &clock{}
	c.set(day1())
	f := newFeed(t, newSiteAt(t, 3, c.now), c, seeded.Rand(t))
	f.baseline()
	for range 12 {
		c.add(10 * time.Minute)
		f.burst(16, 200*time.Millisecond)
	}
	f.synced()
	node, thinner := f.owner.node, f.owner.store.Retention()
	f.policy(timeline.Policy{Every: time.Hour})
	short, err := node.Catalog().PreviewLock(catalog.SetLock{Group: f.group, Period: time.Hour})
	noErr(t, err)
	long, err := node.Catalog().PreviewLock(catalog.SetLock{Group: f.group, Period: 10 * time.Hour})
	noErr(t, err)
	free, err := thinner.LockCost(t.Context(), f.group, &short)
	noErr(t, err)
	cost, err := thinner.LockCost(t.Context(), f.group, &long)
	noErr(t, err)
	if free.Extra != 0 || cost.Extra < 2*cost.Stored || cost.Extra > 8*cost.Stored { // eight more hours, after two
		t.Errorf("a lock within the policy costs %+v, and one of ten hours %+v", free, cost)
	}

	_, err = node.Propose(t.Context(), catalog.SetLock{Group: f.group, Period: 10 * time.Hour})
	noErr(t, err)
	lock, _ := node.Catalog().Lock(f.group)
	f.policy(timeline.Policy{Every: time.Second})
	c.add(365 * timeline.Day)
	f.burst(16, 200*time.Millisecond)
	_, err = thinner.ConfirmClock(t.Context(), f.group)
	noErr(t, err)
	noErr(t, thinner.Retain(t.Context(), f.group))
	f.synced()
	r, left := node.Catalog().Retention(f.group), f.retained()
	if n := len(lock.Points()); n < 12 || len(left) > n+20 {
		t.Errorf("%d points are locked, and %d of %d are left", n, len(left), len(f.all))
	}
	for _, p := range lock.Points() {
		if !r.Has(p) {
			t.Errorf("the locked point %s was pruned", p)
		}
	}
	f.check(left, 1)
}
