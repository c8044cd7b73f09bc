package target

import (
	"strings"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/seeded"
	"github.com/redoubt-dr/redoubt/timeline"
)

// skewed is a feed whose writer's clock is ahead from now on.
func (f *feed) skewed(by time.Duration) {
	f.ahead = by
	f.st.Heartbeat(redoubt.LSN(len(f.all)), 0, f.c.now().Add(by).UnixNano())
}

// at asks for the state of every write, by its time.
func (f *feed) at(from int) {
	f.t.Helper()
	for i := from; i < len(f.all); i++ {
		p, _, err := f.owner.store.History().Resolve(f.t.Context(), f.group, timeline.PointSpec{Time: time.Unix(0, f.all[i].time)})
		if err != nil || p != f.position(redoubt.LSN(i+1)) {
			f.t.Fatalf("at the time of write %d: %s, %v", i+1, p, err)
		}
	}
}

// A source's clock that is ahead, for a second or for good, by a minute or a year,
// changes neither which state a time means nor what retention keeps.
func TestSourceClockAhead(t *testing.T) {
	for _, c := range []struct {
		name        string
		ahead, last time.Duration
	}{{"40s for 1s", 40 * time.Second, time.Second}, {"an hour for 15s", time.Hour, 15 * time.Second}, {"a year for a minute", 365 * 24 * time.Hour, time.Minute}, {"10m for ever", 10 * time.Minute, 0}} {
		t.Run(c.name, func(t *testing.T) {
			clk := &clock{}
			clk.set(day1())
			f := newFeed(t, newSiteAt(t, 3, clk.now), clk, seeded.Rand(t))
			f.policy(parsed(t, "every=1m,1s=1h,1m=3h"))
			f.baseline()
			first := len(f.all)
			for i := range 12 {
				clk.add(time.Minute)
				if i == 3 {
					f.skewed(c.ahead)
				}
				for range 5 {
					f.burst(1, max(c.last, time.Second)/5)
				}
				if got := f.owner.store.Clocks(f.group); (len(got) == 1 && got[0].Code == "clock") != (f.ahead != 0) {
					t.Errorf("%s ahead: %v", f.ahead, got)
				}
				if i == 3 && c.last != 0 {
					f.skewed(0)
				}
				f.burst(4, 300*time.Millisecond)
			}
			f.at(first)
			noErr(t, f.owner.store.Retention().Retain(t.Context(), f.group))
			f.compare(parsed(t, "every=1m,1s=1h,1m=3h"), 0)
		})
	}
}

// Both clocks were ahead, and nobody could know: what was written in the hour after
// them has times that the catalog cannot have. A time that means two states is
// answered with both, and retention keeps of that hour what it keeps of others.
func TestBothClocksAhead(t *testing.T) {
	clk := &clock{}
	clk.set(day1())
	f := newFeed(t, newSiteAt(t, 3, clk.now), clk, seeded.Rand(t))
	f.policy(parsed(t, "every=1m,1s=3h"))
	f.baseline()
	f.burst(5, time.Second)
	clk.add(time.Hour)
	f.burst(1, time.Second)
	before := redoubt.LSN(len(f.all) - 1)
	clk.add(-time.Hour)
	later := len(f.all)
	for range 300 {
		f.burst(2, 500*time.Millisecond)
	}
	ask := func(lsn int) error {
		_, _, err := f.owner.store.History().Resolve(t.Context(), f.group, timeline.PointSpec{Time: time.Unix(0, f.all[lsn-1].time)})
		return err
	}
	for _, lsn := range []int{later + 1, later + 100, later + 600} {
		err := ask(lsn)
		isErr(t, err, redoubt.ErrInvalid)
		for _, p := range []redoubt.Position{f.position(before), f.position(redoubt.LSN(lsn))} {
			if !strings.Contains(err.Error(), p.String()) || !strings.Contains(redoubt.Hint(err), p.String()) {
				t.Errorf("write %d: %v (%s) does not name %s", lsn, err, redoubt.Hint(err), p)
			}
		}
	}
	noErr(t, ask(int(before)-2))
	if got := f.owner.store.Clocks(f.group); len(got) != 1 || got[0].Code != "times" {
		t.Errorf("an hour in the future: %v", got)
	}
	clk.add(2 * time.Hour)
	f.burst(1, time.Second)
	noErr(t, f.owner.store.Retention().Retain(t.Context(), f.group))
	r, kept := f.owner.node.Catalog().Retention(f.group), 0
	for i := later; i < len(f.all)-1; i++ {
		if r.Has(f.position(redoubt.LSN(i + 1))) {
			kept++
		}
	}
	if kept < 250 || kept > 350 {
		t.Errorf("of 300 seconds %d points are kept, one a second is the policy", kept)
	}
	isErr(t, ask(later+300), redoubt.ErrInvalid)
}

// After the clocks were set back, a segment's times span the pause before its writes. Pruning must
// not count those writes as old because the segment begins early.
func TestPruningAfterClocksWereSetBack(t *testing.T) {
	for _, writes := range []int{1, 2} {
		clk := &clock{}
		clk.set(day1())
		f := newFeed(t, newSiteAt(t, 3, clk.now), clk, seeded.Rand(t))
		f.policy(parsed(t, "every=1m"))
		f.baseline()
		clk.add(time.Hour)
		f.burst(1, time.Second)
		clk.add(-time.Hour)
		f.burst(1, time.Second)
		clk.add(5 * time.Minute)
		f.burst(writes, time.Second)
		clk.add(2 * time.Hour)
		noErr(t, f.owner.store.Retention().Retain(t.Context(), f.group))
		r, newest := f.owner.node.Catalog().Retention(f.group), f.position(redoubt.LSN(len(f.all)))
		if !r.Has(newest) || r.Plans == 0 {
			t.Errorf("%d writes: after %d passes, point %s is kept: %t", writes, r.Plans, newest, r.Has(newest))
		}
	}
}
