package history

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/seeded"
	"github.com/redoubt-dr/redoubt/timeline"
)

// written is a History of a group that wrote a segment of one write each time that
// next says; the first of them completes the
// first copy. The function changes its catalog.
func written(t *testing.T, n int, next func(i int) time.Time) (*History, func(catalog.Command)) {
	t.Helper()
	c := catalog.NewLocal()
	do := func(cmd catalog.Command) {
		t.Helper()
		v, err := c.Propose(t.Context(), cmd)
		if rs, ok := v.([]catalog.CommitResult); err == nil && ok {
			err = rs[0].Err
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	do(catalog.PutNode{Node: catalog.NodeInfo{ID: "t1", Addr: "127.0.0.1:1", Instance: "i"}})
	do(catalog.CreateGroup{ID: "g", UUID: "u", Source: "s", Disks: []redoubt.Disk{{ID: 1, Name: "d", Size: 4096}}, K: 1, Now: next(0).UnixNano()})
	g, _ := c.Catalog().Group("g")
	var segs []catalog.Segment
	for i := range n {
		at, lsn := next(i).UnixNano(), redoubt.LSN(i+1)
		sg := catalog.Segment{Epoch: 1, Ordinal: uint64(i), First: lsn, Last: lsn, FirstTime: at, LastTime: at, K: 1, Nodes: []redoubt.NodeID{"t1"}, Size: 9, ShardSize: 9, Stored: 1}
		if i == 0 {
			sg.Baseline = 1
		}
		if segs = append(segs, sg); len(segs) == catalog.MaxBatch || i == n-1 {
			do(catalog.CommitSegments{Batches: []catalog.SegmentBatch{{Group: "g", Epoch: 1, OwnerTerm: g.OwnerTerm, Segments: segs}}})
			segs = nil
		}
	}
	return New(Options{Catalog: c.Catalog(), Cluster: c, Now: func() time.Time { return next(n) }}), do
}

// The points around a time, and the earliest one, are found in a history of any
// length: ten segments a second for half a day are 432,000 points.
func TestPointsOfALongHistory(t *testing.T) {
	const n = 432_000
	begin := time.Date(2026, 3, 1, 0, 0, 0, 0, time.UTC)
	h, _ := written(t, n, func(i int) time.Time { return begin.Add(time.Duration(i) * 100 * time.Millisecond) })
	l, err := h.List(t.Context(), "g")
	if err != nil || l.Len() != n {
		t.Fatalf("%d points, %v, want %d", l.Len(), err, n)
	}
	if ps, err := l.Points(t.Context(), n-1, 5); err != nil || len(ps) != 1 || ps[0].Position.LSN != 1 || ps[0].Time != begin.UnixNano() {
		t.Errorf("the earliest is %+v, %v", ps, err)
	}
	rng := rand.New(rand.NewPCG(seeded.Rand(t).Uint64(), 0))
	for range 200 {
		lsn := 10 + rng.IntN(n-20)
		ps, err := l.Points(t.Context(), l.Around(begin.Add(time.Duration(lsn-1)*100*time.Millisecond).UnixNano(), 9), 9)
		if err != nil || len(ps) != 9 || ps[4].Position.LSN != redoubt.LSN(lsn) {
			t.Fatalf("around LSN %d: %+v, %v", lsn, ps, err)
		}
	}
	for at, want := range map[time.Time]redoubt.LSN{begin.Add(-time.Hour): 1, begin.Add(1000 * time.Hour): n - 2} {
		if ps, err := l.Points(t.Context(), l.Around(at.UnixNano(), 3), 3); err != nil || len(ps) != 3 || ps[2].Position.LSN != want {
			t.Errorf("around %s: %+v, %v", at, ps, err)
		}
	}
}

// What a gap hides is not listed: neither while it is open nor afterwards.
func TestPointsBesideAGap(t *testing.T) {
	begin := time.Date(2026, 3, 1, 0, 0, 0, 0, time.UTC)
	h, do := written(t, 10, func(i int) time.Time { return begin.Add(time.Duration(i) * time.Second) })
	add := func(ordinal uint64, first, last, baseline redoubt.LSN) {
		g, _ := h.o.Catalog.Group("g")
		at := begin.Add(time.Duration(last) * time.Second).UnixNano()
		do(catalog.CommitSegments{Batches: []catalog.SegmentBatch{{Group: "g", Epoch: 1, OwnerTerm: g.OwnerTerm, Segments: []catalog.Segment{{Epoch: 1, Ordinal: ordinal,
			First: first, Last: last, FirstTime: at, LastTime: at, Baseline: baseline, K: 1, Nodes: []redoubt.NodeID{"t1"}, Size: 9, ShardSize: 9, Stored: 1}}}}})
	}
	check := func(want ...redoubt.LSN) {
		t.Helper()
		ps, err := h.Points(t.Context(), "g", 100)
		if err != nil {
			t.Fatal(err)
		}
		var got []redoubt.LSN
		for _, p := range ps {
			got = append(got, p.First, p.Position.LSN)
		}
		if !slices.Equal(got, want) {
			t.Errorf("first and last LSNs %v, want %v", got, want)
		}
	}
	g, _ := h.o.Catalog.Group("g")
	do(catalog.OpenGap{Group: "g", Epoch: 1, OwnerTerm: g.OwnerTerm, After: 10, Cause: timeline.GapOverflow, Now: begin.UnixNano()})
	add(10, 11, 15, 0)
	older := []redoubt.LSN{10, 10, 9, 9, 8, 8, 7, 7, 6, 6, 5, 5, 4, 4, 3, 3, 2, 2, 1, 1}
	check(older...)
	add(11, 16, 20, 18)
	add(12, 21, 22, 0)
	check(append([]redoubt.LSN{21, 22, 18, 20}, older...)...)
}
