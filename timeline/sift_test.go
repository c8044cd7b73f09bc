package timeline

import (
	"math/rand/v2"
	"slices"
	"sort"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/seeded"
)

// writeTimes is the Times of writes in memory, by epoch.
type writeTimes map[redoubt.Epoch][]Kept

func (w writeTimes) LastWrite(e redoubt.Epoch, limit redoubt.LSN, ns int64) (redoubt.LSN, int64, bool, error) {
	all := w[e]
	n := sort.Search(len(all), func(i int) bool { return all[i].LSN > limit || all[i].Time > ns })
	if n == 0 {
		return 0, 0, false, nil
	}
	return all[n-1].LSN, all[n-1].Time, true, nil
}

func (writeTimes) SetBack(redoubt.Stretch, int64) (redoubt.LSN, error) { return 0, nil }

// Histories with rollbacks, pins and changes of policy are pruned again and again.
func TestSiftDecidesAsKeepDoes(t *testing.T) {
	rng, all := seeded.Rand(t), policies(t)
	for range 12 {
		tl := &Timeline{Lineage: redoubt.Lineage{{Epoch: 1}}, Heads: []redoubt.LSN{0}, Committed: redoubt.Position{Epoch: 1}, Baseline: 1, Tracks: Tracks{{Epoch: 1}}}
		w, p := writeTimes{}, all[rng.IntN(len(all))]
		for _, write := range history(rng, 1500) {
			tl.Committed.LSN++
			e, now := tl.Committed.Epoch, write.Time
			w[e], tl.Heads[e-1] = append(w[e], Kept{tl.Committed.LSN, now}), tl.Committed.LSN
			if rng.IntN(20) > 0 {
				continue
			}
			if rng.IntN(10) == 0 {
				p = all[rng.IntN(len(all))]
			}
			siftAndCompare(t, tl, p, now, w)
			switch at := anyPoint(rng, tl); rng.IntN(10) {
			case 0:
				tl.Pins = append(tl.Pins, Pin{Name: "p", Kind: PinOperator, Position: at, Until: now + rng.Int64N(int64(100*time.Hour))})
			case 1:
				tl.Lineage, tl.Heads = append(tl.Lineage, redoubt.Fork{Epoch: e + 1, Parent: at.Epoch, At: at.LSN}), append(tl.Heads, at.LSN)
				tl.Committed, tl.Tracks = redoubt.Position{Epoch: e + 1, LSN: at.LSN}, append(tl.Tracks, Track{Epoch: e + 1})
			}
		}
	}
}

func anyPoint(rng *rand.Rand, tl *Timeline) redoubt.Position {
	if track := tl.Tracks[rng.IntN(len(tl.Tracks))]; len(track.Points) > 0 {
		return redoubt.Position{Epoch: track.Epoch, LSN: track.Points[rng.IntN(len(track.Points))].LSN}
	}
	return tl.Committed
}

// siftAndCompare carries out a pass.
func siftAndCompare(t *testing.T, tl *Timeline, p Policy, now int64, w writeTimes) {
	want, err := tl.Keep(p, now, w)
	got, drop, siftErr := tl.Sift(p, now, w)
	if err != nil || siftErr != nil {
		t.Fatal(err, siftErr)
	}
	dense := now - int64(p.Every)
	for i := range tl.Tracks {
		track := &tl.Tracks[i]
		left := func(keep []Staying, drops func(Kept) bool) []Kept {
			out := slices.DeleteFunc(slices.Clone(track.Points), drops)
			for _, k := range keep {
				if k.Position.LSN >= track.Horizon {
					out = append(out, Kept{k.Position.LSN, k.Time})
				}
			}
			return out
		}
		byKeep := left(want[track.Epoch], func(k Kept) bool {
			return k.Time < dense && !slices.ContainsFunc(want[track.Epoch], func(s Staying) bool { return s.Position.LSN == k.LSN })
		})
		bySift := left(got[track.Epoch], func(k Kept) bool { return slices.Contains(drop[track.Epoch], k.LSN) })
		if !slices.Equal(bySift, byKeep) {
			t.Fatalf("%s, epoch %d of %v: Sift leaves\n%v\nand Keep\n%v", p, track.Epoch, tl.Lineage, bySift, byKeep)
		}
		if last, _, ok, _ := w.LastWrite(track.Epoch, tl.Heads[i], dense-1); ok {
			track.Horizon = max(track.Horizon, last+1)
		}
		track.Points = bySift
	}
}

func TestSiftReviewsOnlyWhatMayGo(t *testing.T) {
	const n = 90_000
	track, w := Track{Epoch: 1, Horizon: n + 1}, writeTimes{}
	for l := range redoubt.LSN(n) {
		track.Points = append(track.Points, Kept{l + 1, int64(l) * int64(time.Second)})
	}
	w[1] = track.Points
	tl := &Timeline{Lineage: redoubt.Lineage{{Epoch: 1}}, Heads: []redoubt.LSN{n}, Committed: redoubt.Position{Epoch: 1, LSN: n}, Baseline: 1, Tracks: Tracks{track}}
	keep, drop, err := tl.Sift(DefaultPolicy(), int64(Day+time.Hour), w)
	if err != nil || len(drop[1]) != 59*60 || len(keep[1]) > 200 {
		t.Errorf("%d points are dropped, and %d were reviewed and kept: %v", len(drop[1]), len(keep[1]), err)
	}
}
