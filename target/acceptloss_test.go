package target

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/seeded"
	"github.com/redoubt-dr/redoubt/target/segment"
	"github.com/redoubt-dr/redoubt/timeline"
)

// rot corrupts the nodes' shards of a segment, and waits until the catalog counts it as lost.
func (f *feed) rot(ordinal uint64, nodes ...*host) {
	// A new cluster stores no documents, such as an accepted loss, until it has its identity.
	f.s.eventually("the identity of the cluster", func() bool { return nodes[0].node.Catalog().Cluster() != "" })
	for _, h := range nodes {
		h.flip(f.t.(*testing.T), func(i segment.Info) bool { return i.Ordinal == ordinal })
	}
	for _, h := range nodes {
		f.s.scrubbed(h)
	}
	f.s.eventually("the loss", func() bool { return nodes[0].node.Catalog().Segments(f.group, 1, ordinal, 1)[0].Lost() })
}

func TestAcceptLoss(t *testing.T) {
	clk, ctx := &clock{}, t.Context()
	clk.set(day1())
	f := newFeed(t, newSiteWith(t, 1, func(o *Options) { scrubbing(o); o.Now = clk.now }), clk, seeded.Rand(t))
	h := f.owner
	accept := func() error {
		_, err := h.store.AcceptLoss(ctx, f.group)
		return err
	}
	counts := func(lost, accepted uint64) {
		t.Helper()
		g, _ := h.node.Catalog().Group(f.group)
		got, _ := h.store.AcceptedLoss(&g)
		if r := h.node.Catalog().Redundancy(f.group); r.Lost != lost || got != accepted {
			t.Fatalf("%d segments are lost and %d accepted, want %d and %d", r.Lost, got, lost, accepted)
		}
	}
	f.baseline()
	isErr(t, accept(), redoubt.ErrState) // Nothing is lost.
	f.rot(0, h)
	isErr(t, accept(), redoubt.ErrState) // The newest point needs the segment.
	counts(1, 0)

	f.baseline()
	before := f.retained()
	noErr(t, accept())
	counts(1, 1)
	if !slices.Equal(before, f.retained()) {
		t.Error("recovery points were deleted")
	}
	f.baseline()
	f.rot(1, h)
	counts(2, 1)

	// Without any cached table of writes, the newest point opens and the lost segments expire.
	clk.add(time.Hour)
	f.baseline()
	f.st.Close()
	h.stop()
	noErr(t, os.RemoveAll(filepath.Join(h.dir, "index")))
	h.start()
	noErr(t, h.node.Barrier(ctx))
	noErr(t, h.store.TryNewest(ctx, f.group))
	f.policy(timeline.Policy{Every: time.Minute})
	noErr(t, h.store.Retention().Retain(ctx, f.group))
	counts(0, 0)
	f.check([]redoubt.LSN{redoubt.LSN(len(f.all))}, 1)
}

func TestLossIsNotAcceptedWhileANodeIsDown(t *testing.T) {
	clk := &clock{}
	clk.set(day1())
	s := newSiteWith(t, 3, func(o *Options) { scrubbing(o); o.Now = clk.now })
	f := newFeed(t, s, clk, seeded.Rand(t))
	f.baseline()
	f.baseline()
	s.whole(f.group)
	f.synced()
	f.rot(0, s.nodes[:2]...)
	f.st.Close()
	s.nodes[2].stop()
	s.eventually("the outage", func() bool { return !s.nodes[0].node.Alive(s.nodes[2].id) })
	_, err := s.nodes[0].store.AcceptLoss(t.Context(), f.group)
	isErr(t, err, redoubt.ErrUnavailable)
}
