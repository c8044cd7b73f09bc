package history

import (
	"slices"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/timeline"
)

// The History has no shards: all of this is answered by the catalog.
func TestDensityOfAMillionSegments(t *testing.T) {
	const n = 1_000_000
	at := func(i int) time.Time { return time.Unix(1.7e9+32*int64(i), 0) }
	h, do := written(t, n, at)
	g, _ := h.o.Catalog.Group("g")
	do(catalog.OpenGap{Group: "g", Epoch: 1, OwnerTerm: g.OwnerTerm, After: n, Cause: timeline.GapOverflow, Now: at(n).UnixNano()})
	hidden := at(n + 10).UnixNano()
	do(catalog.CommitSegments{Batches: []catalog.SegmentBatch{{Group: "g", Epoch: 1, OwnerTerm: g.OwnerTerm, Segments: []catalog.Segment{{Epoch: 1, Ordinal: n,
		First: n + 1, Last: n + 5, FirstTime: hidden, LastTime: hidden, K: 1, Nodes: []redoubt.NodeID{"t1"}, Size: 9, ShardSize: 9, Stored: 1}}}}})
	l, err := h.List(t.Context(), "g")
	if err != nil {
		t.Fatal(err)
	}
	between := func(from, to, buckets int) Buckets { return Buckets{at(from).UnixNano(), at(to).UnixNano(), buckets} }

	even := slices.Repeat([]uint64{500}, 2000)
	if d := l.Density(t.Context(), between(0, n, 2000)); !slices.Equal(d.Writes, even) || !slices.Equal(d.Points, even) || d.Singles != nil {
		t.Errorf("a year: %+v", d)
	}
	if d := l.Density(t.Context(), between(48210, 48211, 10)); len(d.Singles) != 1 || d.Singles[0].Position.LSN != 48211 {
		t.Errorf("one write: %+v", d)
	}
	gap := between(n+5, n+20, 1)
	if d := l.Density(t.Context(), gap); d.Writes[0] != 5 || d.Points[0] != 0 || d.Singles != nil {
		t.Errorf("in a gap: %+v", d)
	}
	if es, err := l.Events(t.Context(), gap); err != nil || len(es) != 1 || es[0].Name != "journal overflow" {
		t.Errorf("a gap that began before the range: %+v, %v", es, err)
	}
	if es, err := l.Events(t.Context(), between(0, n-1, 1)); err != nil || len(es) != 0 {
		t.Errorf("before the gap: %+v, %v", es, err)
	}
}

func TestManyBookmarksAreOneForEachBucket(t *testing.T) {
	at := func(i int) time.Time { return time.Unix(1.7e9+int64(i), 0) }
	h, do := written(t, 1000, at)
	marks := make([]timeline.Bookmark, 1000)
	for i := range marks {
		marks[i].Position, marks[i].Time, marks[i].Name = redoubt.Position{Epoch: 1, LSN: redoubt.LSN(i + 1)}, at(i).UnixNano(), "hourly"
	}
	do(catalog.AddMarks{Group: "g", Marks: marks})
	l, err := h.List(t.Context(), "g")
	if err != nil {
		t.Fatal(err)
	}
	for seconds, want := range map[int]int{1000: 10, maxBookmarks: maxBookmarks} {
		es, err := l.Events(t.Context(), Buckets{at(0).UnixNano(), at(seconds).UnixNano(), 10})
		if err != nil || len(es) != want || int(es[0].Position.LSN) != seconds/want || es[0].More != (want < seconds) {
			t.Errorf("of %d: %+v, %v", seconds, es, err)
		}
	}
}
