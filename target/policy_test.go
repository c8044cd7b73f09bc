package target

import (
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/seeded"
	"github.com/redoubt-dr/redoubt/ship"
	"github.com/redoubt-dr/redoubt/timeline"
)

// Whoever changes a policy, to a more generous or a stricter one, loses no point
// that the new one keeps, and the history goes on to be thinned: what retention
// decides and what the catalog allows is one rule, whatever was dropped before.
func TestPolicyChanges(t *testing.T) {
	const first = "every=15m,1s=1d,1m=3d,1h=14d,1d=60d,bookmarks=60d"
	clk := &clock{}
	clk.set(day1())
	site := newSiteAt(t, 3, clk.now)
	for i, c := range []struct{ before, after string }{
		{first, "every=1h"},
		{first, "every=1d"},
		{first, "every=60d,bookmarks=0s"},
		{first, "every=1h,1m=1d"},
		{first, "every=1h,1h=2d,1d=60d"},
		{"every=1m,1m=2h", "every=30m,1s=1h,1m=3h"},
		{"every=1m,1m=2h", first},
		{"every=1h", "every=1m,10m=1d"},
	} {
		t.Run(c.before+" to "+c.after, func(t *testing.T) {
			f := &feed{t: t, s: site, c: clk, rng: seeded.Rand(t), epoch: 1, disk: redoubt.Disk{ID: 1, Name: "root", Size: feedBlock * feedBlocks},
				group: redoubt.GroupID("shop-" + strconv.Itoa(i)), more: ship.Hello{UUID: "u" + strconv.Itoa(i)}}
			f.connect()
			f.policy(parsed(t, c.before))
			f.baseline()
			grow := func(n int) {
				for range n {
					clk.add(4 * time.Minute)
					f.burst(12, 200*time.Millisecond, markOf(redoubt.Bookmark{Name: "month-end"}))
				}
				noErr(t, f.owner.store.Retention().Retain(t.Context(), f.group))
			}
			grow(5)
			grow(3)
			next, was := parsed(t, c.after), f.retained()
			pre, err := f.owner.store.Retention().Preview(t.Context(), f.group, &next)
			noErr(t, err)
			for _, d := range pre.Drop {
				if age := time.Duration(pre.Now - d.Newest); age <= next.Every {
					t.Errorf("the preview drops %q, %d points, the newest %s old", d.Reason, d.Points, age)
				}
			}
			f.policy(next)
			for range 3 {
				noErr(t, f.owner.store.Retention().Retain(t.Context(), f.group))
				now, is := f.owner.node.Catalog().Retention(f.group).Clock, f.retained()
				for _, l := range was {
					if age := time.Duration(now - f.all[l-1].time); age <= next.Every && !slices.Contains(is, l) {
						t.Fatalf("LSN %d was there, is %s old, and is gone", l, age)
					}
				}
				was = is
				grow(6)
			}
			clk.add(next.Longest() + 25*time.Hour)
			f.burst(1, time.Second)
			_, err = f.owner.store.Retention().ConfirmClock(t.Context(), f.group)
			noErr(t, err)
			before := len(f.retained())
			noErr(t, f.owner.store.Retention().Retain(t.Context(), f.group))
			if n := len(f.retained()); n >= before {
				t.Errorf("%d of %d points are left when all are over", n, before)
			}
		})
	}
}

func parsed(t *testing.T, s string) timeline.Policy {
	t.Helper()
	p, err := timeline.ParsePolicy(s)
	noErr(t, err)
	return p
}
