package timeline

import (
	"errors"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
)

// lsnTimes dates each write by its LSN.
type lsnTimes struct{ Times }

func (lsnTimes) LastWrite(_ redoubt.Epoch, upTo redoubt.LSN, _ int64) (redoubt.LSN, int64, bool, error) {
	return upTo, int64(upTo), true, nil
}

func TestLatestClean(t *testing.T) {
	at := func(e redoubt.Epoch, l redoubt.LSN) redoubt.Position { return redoubt.Position{Epoch: e, LSN: l} }
	first, second := Suspicion{Clean: at(1, 40), Onset: at(1, 50)}, Suspicion{Clean: at(2, 80), Onset: at(2, 85)}
	for _, c := range []struct {
		name   string
		forkAt redoubt.LSN
		open   []Suspicion
		tracks Tracks
		before redoubt.Position
		want   redoubt.Position
	}{
		{name: "no suspicion", forkAt: 60, want: at(2, 90)},
		{name: "the earliest", forkAt: 60, open: []Suspicion{second, first}, want: at(1, 40)},
		{name: "after a failover to before the onset", forkAt: 49, open: []Suspicion{first}, want: at(2, 90)},
		{name: "attacked again", forkAt: 40, open: []Suspicion{first, second}, want: at(2, 80)},
		{name: "changing that failover", forkAt: 40, open: []Suspicion{first}, before: at(1, 70), want: at(1, 40)},
		{name: "pruned", forkAt: 60, open: []Suspicion{first}, tracks: Tracks{{Epoch: 1, Horizon: 55, Points: []Kept{{LSN: 30}, {LSN: 45}}}}, want: at(1, 30)},
		{name: "nothing earlier is left", forkAt: 60, open: []Suspicion{first}, tracks: Tracks{{Epoch: 1, Horizon: 55}}},
	} {
		past := Timeline{Lineage: redoubt.Lineage{{Epoch: 1}, {Epoch: 2, Parent: 1, At: c.forkAt}}, Heads: []redoubt.LSN{70, 90},
			Committed: at(2, 90), Baseline: 1, Tracks: c.tracks, Suspicions: c.open}
		got, err := past.Resolve(PointSpec{Clean: true, Before: c.before}, time.Unix(1, 0), lsnTimes{})
		if got.Position != c.want || errors.Is(err, redoubt.ErrNotFound) != c.want.IsZero() {
			t.Errorf("%s: got %s, %v; want %s", c.name, got.Position, err, c.want)
		}
	}
}
