package timeline

import (
	"fmt"
	"sort"

	"github.com/redoubt-dr/redoubt"
)

// Cuts has an entry for each epoch that was written by snapshot capture. The writes of such an epoch
// are the changed blocks of snapshots, in no meaningful order, so only the end of a snapshot, a cut,
// is a recovery point. An entry lists the cuts from the epoch's horizon on, in ascending order.
type Cuts map[redoubt.Epoch][]Kept

// Only reports whether only cuts are points in an epoch.
func (c Cuts) Only(e redoubt.Epoch) bool {
	_, only := c[e]
	return only
}

// In returns the cuts of a stretch.
func (c Cuts) In(st redoubt.Stretch) []Kept {
	cuts := c[st.Epoch]
	cuts = cuts[:countUpTo(cuts, st.To)]
	return cuts[countUpTo(cuts, st.From):]
}

func countUpTo(points []Kept, lsn redoubt.LSN) int {
	return sort.Search(len(points), func(i int) bool { return points[i].LSN > lsn })
}

// Hidden returns the gap that hides p, a position on which something was written. The writes between
// two cuts count as a gap, which has no times and is not in Gaps.
func (t *Timeline) Hidden(p redoubt.Position) (Gap, bool) {
	if !t.Cuts.Only(p.Epoch) {
		return GapAt(t.Gaps, p)
	}
	fork, head, _ := t.epoch(p.Epoch)
	track := t.Tracks.Of(p.Epoch)
	gap := Gap{Epoch: p.Epoch, After: fork.At, Cause: GapBetweenCuts}
	for _, points := range [][]Kept{track.Points, t.Cuts.In(redoubt.Stretch{Epoch: p.Epoch, From: max(track.Horizon, 1) - 1, To: head})} {
		n := countUpTo(points, p.LSN)
		if n > 0 {
			gap.After = points[n-1].LSN
		}
		if n < len(points) {
			gap.Whole = points[n].LSN
			break
		}
	}
	if gap.Hides(p) {
		return gap, true
	}
	return GapAt(t.Gaps, p)
}

// Visible returns the newest position on the history that leads to p that is not Hidden.
func (t *Timeline) Visible(p redoubt.Position) redoubt.Position {
	return visible(t.Hidden, t.Lineage.Path(p))
}

// cutHint names the points around a gap between two cuts.
func (t *Timeline) cutHint(gap Gap) string {
	before := t.Visible(redoubt.Position{Epoch: gap.Epoch, LSN: gap.After})
	switch {
	case before.LSN < t.Baseline || !t.Tracks.Has(before):
		return "run redoubt points to see the recovery points"
	case gap.Open():
		return fmt.Sprintf("the last recovery point before it is %s", before)
	}
	return fmt.Sprintf("the nearest recovery points are %s and %d:%d", before, gap.Epoch, gap.Whole)
}

// Count returns the number of points in a stretch above the horizon, ignoring Gaps.
func (t *Timeline) Count(st redoubt.Stretch) uint64 {
	if t.Cuts.Only(st.Epoch) {
		return uint64(len(t.Cuts.In(st)))
	}
	return uint64(st.To - min(st.From, st.To))
}
