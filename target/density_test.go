package target

import (
	"slices"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/seeded"
	"github.com/redoubt-dr/redoubt/target/history"
	"github.com/redoubt-dr/redoubt/timeline"
)

// In any range of a history that is thinned and has failed over, the picture has the points
// that the model has, and the writes too where none has been thinned away.
func TestDensityAgainstTheModel(t *testing.T) {
	rng := seeded.Rand(t)
	old := aged(t, rng.Uint64())
	noErr(t, old.owner.store.Retention().Retain(t.Context(), old.group))
	old.synced()
	fresh := len(old.all)
	old.burst(20, 300*time.Millisecond)
	fork := redoubt.LSN(len(old.all) - 7)
	f := old.promoted(fork)
	for range 3 {
		f.burst(20, 7*time.Millisecond)
	}
	l, err := f.owner.store.History().List(t.Context(), f.group)
	noErr(t, err)
	retained := f.retained()
	earliest, latest := l.Span(t.Context())
	if earliest != f.all[retained[0]-1].time || latest != f.all[len(f.all)-1].time {
		t.Errorf("points from %d to %d", earliest, latest)
	}
	for i := range 400 {
		from := i % 2 * fresh
		from += rng.IntN(len(f.all) - from)
		b := history.Buckets{From: f.all[from].time, To: f.all[from+rng.IntN(len(f.all)-from)].time + 1, N: 1 + rng.IntN(50)}
		want := history.Density{Writes: make([]uint64, b.N), Points: make([]uint64, b.N)}
		for k, w := range f.all {
			if lsn := redoubt.LSN(k + 1); w.time >= b.From && w.time < b.To {
				if want.Writes[b.Of(w.time)]++; slices.Contains(retained, lsn) {
					want.Points[b.Of(w.time)]++
					want.Singles = append(want.Singles, timeline.Point{Position: f.position(lsn), Time: w.time})
				}
			}
		}
		got := l.Density(t.Context(), b)
		if !slices.Equal(got.Points, want.Points) || !slices.Equal(got.Singles, want.Singles) || from >= fresh && (got.Estimated || !slices.Equal(got.Writes, want.Writes)) {
			t.Fatalf("%+v:\n got %+v\nwant %+v", b, got, want)
		}
	}
	events, err := l.Events(t.Context(), history.Buckets{From: earliest, To: latest, N: 1})
	noErr(t, err)
	epoch := history.Event{Kind: "epoch", Position: old.position(fork), Time: old.all[fork-1].time}
	branch := history.Event{Kind: "branch", Position: old.position(fork + 7), Time: old.all[fork].time, Until: old.all[fork+6].time}
	if !slices.Equal(events, []history.Event{epoch, epoch, branch}) {
		t.Errorf("%+v", events)
	}
}
