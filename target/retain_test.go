package target

import (
	"context"
	"errors"
	"os"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/seeded"
	"github.com/redoubt-dr/redoubt/target/thin"
	"github.com/redoubt-dr/redoubt/timeline"
)

// A day of writes: what is kept is what the pure function says of all points
// that ever were, every point hashes right, and the space is bounded by what
// the points show. REDOUBT_HISTORY_HOURS and _BURSTS (an hour) for more.
func TestDayOfHistory(t *testing.T) {
	if testing.Short() {
		t.Skip("not applicable: simulating a day takes too long for -short")
	}
	hours, bursts := number("REDOUBT_HISTORY_HOURS", 24), number("REDOUBT_HISTORY_BURSTS", 12)
	quick, err := timeline.ParsePolicy("every=2m,1s=20m,1m=2h,1h=12h,bookmarks=3h")
	noErr(t, err)
	for name, p := range map[string]timeline.Policy{"default": timeline.DefaultPolicy(), "quick": quick} {
		t.Run(name, func(t *testing.T) {
			rng := seeded.Rand(t)
			c := &clock{}
			c.set(day1())
			s := newSiteAt(t, 3, c.now)
			f := newFeed(t, s, c, rng)
			f.policy(p)
			f.baseline()
			var hold redoubt.LSN
			for h := range hours {
				for b := range bursts {
					c.add(time.Hour/time.Duration(bursts) - 5*time.Second)
					var extra []redoubt.Write
					if b == bursts/2 && h%4 == 0 {
						name := "app-" + strconv.Itoa(h)
						extra = append(extra, redoubt.Write{Kind: redoubt.KindBookmark, Data: []byte(name), CRC: redoubt.Checksum([]byte(name))})
					}
					f.burst(16+rng.IntN(8), 200*time.Millisecond, extra...)
					if h == 1 && b == 0 {
						hold = redoubt.LSN(len(f.all) - 7) // in the middle of a second
						_, err := f.owner.node.Propose(t.Context(), catalog.SetPin{Group: f.group, Pin: timeline.Pin{Name: "audit", Kind: timeline.PinHold,
							Position: f.position(hold), Until: c.now().Add(1000 * time.Hour).UnixNano()}})
						noErr(t, err)
					}
					if b%4 == 0 {
						noErr(t, f.owner.store.Retention().Retain(t.Context(), f.group))
					}
				}
			}
			noErr(t, f.owner.store.Retention().Retain(t.Context(), f.group))
			f.synced()
			f.compare(p, hold)
			ls := f.retained()
			unique, whole := f.check(ls, number("REDOUBT_HISTORY_STRIDE", 1))
			logs, index := f.logBytes()
			bound := float64(unique) * 3 / 2
			if name != "default" {
				// Where hours lie between points most writes show a part of
				// themselves only, and stay whole: their checksum is of all of it.
				bound = float64(whole) * 3 / 2
			}
			r := f.owner.node.Catalog().Retention(f.group)
			t.Logf("%d writes, %d points kept, %d bookmarks; unique %d KiB of writes of %d, shard logs %d KiB = %.2f x bound, index %d KiB; %d segments dropped",
				len(f.all), len(ls), len(r.Marks), unique>>10, whole>>10, logs>>10, float64(logs)/bound, index>>10, r.DroppedSegments)
			if float64(logs) > 1.6*bound {
				t.Errorf("the shard logs have %d bytes, the points show %d of writes of %d", logs, unique, whole)
			}
			for _, h := range s.nodes {
				rep, err := Verify(h.store.o.FS, h.dir)
				noErr(t, err)
				if len(rep.Shards.Damage) > 0 {
					t.Errorf("%s: %v", h.id, rep.Shards.Damage)
				}
			}
		})
	}
}

// compare holds the catalog against the pure function.
func (f *feed) compare(p timeline.Policy, hold redoubt.LSN) {
	f.t.Helper()
	r := f.owner.node.Catalog().Retention(f.group)
	in := timeline.Review{Policy: p, Path: f.points(), Now: r.Clock}
	if hold != 0 {
		in.Pinned = []timeline.Pinned{{Point: timeline.Point{Position: f.position(hold), Time: f.all[hold-1].time}, Reason: "hold"}}
	}
	for _, m := range r.Marks {
		if r.Clock-m.Time < int64(p.Bookmarks) {
			in.Pinned = append(in.Pinned, timeline.Pinned{Point: timeline.Point{Position: m.Position, Time: m.Time}, Reason: "bookmark"})
		}
	}
	d, err := in.Decide()
	noErr(f.t, err)
	want := map[redoubt.LSN]bool{}
	for _, k := range d.Keep {
		want[k.Position.LSN] = true
	}
	g, _ := f.owner.node.Catalog().Group(f.group)
	dropped := 0
	for i, w := range f.all {
		l := redoubt.LSN(i + 1)
		if l < g.Baseline {
			continue
		}
		keep := want[l] || w.time >= d.Dense
		if r.Has(f.position(l)) != keep {
			f.t.Errorf("LSN %d, %s old: kept %v, the policy says %v", l, time.Duration(r.Clock-w.time), !keep, keep)
		}
		if !keep {
			dropped++
		}
	}
	if dropped == 0 {
		f.t.Error("nothing is dropped")
	}
}

func number(env string, otherwise int) int {
	if n, err := strconv.Atoi(os.Getenv(env)); err == nil {
		return n
	}
	return otherwise
}

func TestPruningKeepsThePointsThatATakeoverMayNeed(t *testing.T) {
	c := &clock{}
	c.set(day1())
	f := newFeed(t, newSiteAt(t, 3, c.now), c, seeded.Rand(t))
	f.policy(timeline.Policy{Every: time.Second})
	f.baseline()
	f.burst(20, time.Second)
	c.add(time.Minute)
	floor := redoubt.LSN(len(f.all) - 5)
	f.owner.store.Retention().KeepFrom(func(catalog.Group) (redoubt.LSN, bool) { return floor, true })
	noErr(t, f.owner.store.Retention().Retain(t.Context(), f.group))
	if r := f.owner.node.Catalog().Retention(f.group); r.Track(1).Horizon != floor {
		t.Errorf("every point is kept from LSN %d on, want %d", r.Track(1).Horizon, floor)
	}
}

func TestPruningContinuesWithoutANodeThatStaysDown(t *testing.T) {
	var uptime atomic.Int64
	f := compacting(t, func(o *Options) {
		o.Uptime = func() time.Duration { return o.Now().Sub(day1()) + time.Duration(uptime.Load()) }
	})
	f.age(4)
	f.compact()
	f.age(4)
	f.s.whole(f.group)
	gone := f.s.nodes[slices.IndexFunc(f.s.nodes, func(h *host) bool { return h != f.owner })]
	gone.stop()
	store, c := f.owner.store, f.owner.node.Catalog()
	f.s.eventually("the node is missed", func() bool { return !store.peers.Answers(gone.id) && f.owner.node.Barrier(t.Context()) == nil })
	before := c.Redundancy(f.group).Bytes
	f.policy(parsed(t, "every=2m"))
	if store.Retention().Retain(t.Context(), f.group) == nil || c.Redundancy(f.group).Bytes != before {
		t.Fatal("pruning did not wait for the node")
	}
	uptime.Add(int64(25 * time.Hour))
	_ = store.Retention().Retain(t.Context(), f.group) // Packs that have to be rewritten still wait.
	if after := c.Redundancy(f.group).Bytes; after >= before || c.Retention(f.group).Plan != nil {
		t.Errorf("the history has %d of %d bytes, and the pass is %+v", after, before, c.Retention(f.group).Plan)
	}
	gone.start()
	f.compact()
}

// refusalCounter counts the proposals that the catalog refuses because of a group's state.
type refusalCounter struct {
	thin.Cluster
	n atomic.Int32
}

func (c *refusalCounter) Propose(ctx context.Context, cmd catalog.Command) (any, error) {
	result, err := c.Cluster.Propose(ctx, cmd)
	if errors.Is(err, redoubt.ErrState) {
		c.n.Add(1)
	}
	return result, err
}

func TestFailoverIsNoFaultOfPruning(t *testing.T) {
	c := &clock{}
	c.set(day1())
	f := newFeed(t, newSiteAt(t, 1, c.now), c, seeded.Rand(t))
	f.policy(timeline.Policy{Every: time.Second})
	f.baseline()
	f.burst(20, time.Second)
	c.add(time.Minute)
	_, err := f.owner.node.Propose(t.Context(), catalog.Promote{Group: f.group, Kind: catalog.PromoteUnplanned, Point: f.position(redoubt.LSN(len(f.all))),
		NewEpoch: 2, Writer: catalog.TargetWriter(f.owner.id), Now: c.now().UnixNano()})
	noErr(t, err)
	o := f.owner.store.thinning()
	refusals := &refusalCounter{Cluster: o.Cluster}
	o.Cluster, o.Every = refusals, time.Nanosecond
	th, done := thin.New(t.Context(), o), make(chan struct{})
	go func() { th.Loop(); close(done) }()
	t.Cleanup(func() { <-done })
	f.s.eventually("a second pass", func() bool { return refusals.n.Load() > 1 })
	if _, stuck, _ := th.State(f.group); stuck != nil {
		t.Errorf("the status reports: %v", stuck)
	}
}
