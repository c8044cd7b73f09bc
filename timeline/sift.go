package timeline

import (
	"slices"
	"sort"
	"time"

	"github.com/redoubt-dr/redoubt"
)

// A group may have a hundred thousand points below its horizons, of which a pass drops a few. Most
// of them are settled: a comparison with the next point shows that a tier keeps them. Only the
// others need the searches of Review.Decide.

// unsettled lists, by epoch, the indexes of a track's points that are not settled. In a nil map,
// no point is settled.
type unsettled map[redoubt.Epoch][]int

// Sift is Keep for a pruning pass, and much faster. It returns the points below the horizons that
// the policy drops, by epoch and rising. keep is complete only from the horizons on.
func (t *Timeline) Sift(p Policy, now int64, w Times) (keep map[redoubt.Epoch][]Staying, drop map[redoubt.Epoch][]redoubt.LSN, err error) {
	if err := p.Validate(); err != nil {
		return nil, nil, err
	}
	u := t.findUnsettled(p, now)
	if keep, err = t.keep(p, now, w, u); err != nil {
		return nil, nil, err
	}
	drop = map[redoubt.Epoch][]redoubt.LSN{}
	for _, track := range t.Tracks {
		stays := keep[track.Epoch]
		for _, i := range u[track.Epoch] {
			k := track.Points[i]
			for len(stays) > 0 && stays[0].Position.LSN < k.LSN {
				stays = stays[1:]
			}
			if kept := len(stays) > 0 && stays[0].Position.LSN == k.LSN; !kept && k.Time < now-int64(p.Every) {
				drop[track.Epoch] = append(drop[track.Epoch], k.LSN)
			}
		}
	}
	return keep, drop, nil
}

func (t *Timeline) findUnsettled(p Policy, now int64) unsettled {
	u := unsettled{}
	for _, track := range t.Tracks {
		ps, tier := track.Points, len(p.Tiers)
		// The next point of the last one, and of the last one on the trunk, is not in the track.
		trunkEnd := countUpTo(ps, t.Lineage.Shared(t.Committed, track.Epoch)) - 1
		var list []int
		for i := range ps {
			// A point that ends a step of any tier also ends one of the first tier that reaches it.
			for tier > 0 && time.Duration(now-ps[i].Time) <= p.Tiers[tier-1].For {
				tier--
			}
			decidable := tier < len(p.Tiers) && i+1 < len(ps) && i != trunkEnd && ps[i].LSN >= t.Baseline
			if !decidable || ps[i+1].Time < ceil(ps[i].Time, p.Tiers[tier].Step) {
				list = append(list, i)
			}
		}
		u[track.Epoch] = list
	}
	return u
}

// run returns the first of the consecutive settled points among which p is. ok is false if p is not settled.
func (u unsettled) run(t *Timeline, p redoubt.Position) (first Kept, ok bool) {
	track := t.Tracks.Of(p.Epoch)
	i, kept := track.Find(p.LSN)
	j, listed := slices.BinarySearch(u[p.Epoch], i)
	switch {
	case u == nil || !kept || listed:
		return first, false
	case j == 0:
		return track.Points[0], true
	}
	return track.Points[u[p.Epoch][j-1]+1], true
}

// anySettled reports whether a stretch has a settled point.
func (u unsettled) anySettled(t *Timeline, st redoubt.Stretch) bool {
	ps, list := t.Tracks.Of(st.Epoch).Points, u[st.Epoch]
	from, to := countUpTo(ps, st.From), countUpTo(ps, st.To)
	return u != nil && to-from > sort.SearchInts(list, to)-sort.SearchInts(list, from)
}

// siftedLine is a Line on which a review skips settled points.
type siftedLine struct {
	*Line
	u unsettled
}

// skipTo returns the time from which the points up to p need no review.
func (l siftedLine) skipTo(p Point) int64 {
	if first, ok := l.u.run(l.t, p.Position); ok {
		return first.Time
	}
	return p.Time
}
