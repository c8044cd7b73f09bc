package catalog

import (
	"fmt"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/timeline"
)

// verdict checks a pass: it takes away only what policy, pins and bookmarks
// let go. What a point in the middle of a segment is, only its head tells; of
// those the FSM sees what was kept before, of the others the segments' ends.
type verdict struct {
	s *state
	g *Group
	r *Retention
	c *BeginPlan
}

func (v *verdict) bad(format string, a ...any) error {
	return invalid("begin retention plan of group", string(v.g.ID), fmt.Sprintf(format, a...))
}

// tracks returns the group's tracks as they are after the pass.
func (v *verdict) tracks() ([]timeline.Track, error) {
	out := slices.Clone(v.r.Tracks)
	for _, ch := range v.c.Changes {
		i, there := slices.BinarySearchFunc(out, ch.Epoch, func(t timeline.Track, e redoubt.Epoch) int { return int(t.Epoch) - int(e) })
		if !there {
			if _, ok := v.g.Lineage.Find(ch.Epoch); !ok {
				return nil, v.bad("no epoch %d", ch.Epoch)
			}
			out = slices.Insert(out, i, timeline.Track{Epoch: ch.Epoch})
		}
		old := out[i]
		h := v.s.history(v.g.ID, ch.Epoch)
		if n := h.len(); n == 0 || ch.Horizon < old.Horizon || ch.Horizon > h.at(n-1).last+1 {
			return nil, v.bad("horizon %d of epoch %d", ch.Horizon, ch.Epoch)
		}
		points, drop := old.Without(ch.Drop, len(ch.Keep))
		if len(drop) > 0 {
			return nil, v.bad("point %d:%d is not there", ch.Epoch, drop[0])
		}
		if len(ch.Keep) > 0 && ch.Keep[0].LSN < old.Horizon {
			return nil, v.bad("point %d:%d is below the old horizon", ch.Epoch, ch.Keep[0].LSN)
		}
		if n := len(points); n > 0 && len(ch.Keep) > 0 && ch.Keep[0].Time < points[n-1].Time {
			return nil, v.bad("times fall at %d:%d", ch.Epoch, ch.Keep[0].LSN)
		}
		points = append(points, ch.Keep...)
		if len(points) > MaxKept {
			return nil, v.bad("%d points of epoch %d", len(points), ch.Epoch)
		}
		out[i] = timeline.Track{Epoch: ch.Epoch, Horizon: ch.Horizon, Points: points}
	}
	return out, nil
}

// verify checks what is gone after the pass: first the points that stay whatever
// their age, then by the policy those that go.
func (v *verdict) verify(tracks []timeline.Track) error {
	before := v.s.timeline(v.g)
	after := before
	after.Tracks = tracks
	stay := func(p redoubt.Position, why string) error {
		if !after.Tracks.Has(p) && v.r.Has(p) {
			return v.bad("it takes away %s: %s", p, why)
		}
		return nil
	}
	if err := stay(before.Visible(v.g.Committed), "the newest point"); err != nil {
		return err
	}
	if err := stay(after.Production, timeline.ProductionReason); err != nil {
		return err
	}
	if err := stay(after.Moved, timeline.ProductionReason); err != nil {
		return err
	}
	for _, c := range after.Claims(v.r.Policy, v.c.Now) {
		err := stay(c.Position, c.Reason)
		if err != nil && c.Reason == timeline.LockReason { // it may have been locked since the pass was planned
			return fail("begin retention plan of group", string(v.g.ID), fmt.Errorf("the recovery point %s is locked: %w", c.Position, redoubt.ErrFenced), "it is planned again")
		}
		if err != nil {
			return err
		}
	}
	for i := range v.c.Changes {
		if err := v.change(&v.c.Changes[i], &before, &after); err != nil {
			return err
		}
	}
	return nil
}

// change checks the points of one epoch that the pass takes away.
func (v *verdict) change(ch *TrackChange, before, after *timeline.Timeline) error {
	for _, k := range ch.Keep {
		if v.s.betweenCuts(v.g.ID, redoubt.Position{Epoch: ch.Epoch, LSN: k.LSN}) {
			return v.bad("position %d:%d lies between two snapshots", ch.Epoch, k.LSN)
		}
	}
	old := v.r.Track(ch.Epoch)
	for _, l := range ch.Drop {
		i, _ := old.Find(l)
		if err := v.gone(redoubt.Position{Epoch: ch.Epoch, LSN: l}, old.Points[i].Time, after); err != nil {
			return err
		}
	}
	h := v.s.history(v.g.ID, ch.Epoch)
	from, _ := h.find(max(old.Horizon, h.at(0).first, v.g.Baseline))
	for i := from; i < h.len() && h.at(i).last < ch.Horizon; i++ {
		p := redoubt.Position{Epoch: ch.Epoch, LSN: h.at(i).last}
		if _, in := before.Hidden(p); !in && !after.Tracks.Has(p) {
			if err := v.gone(p, h.at(i).lastTime, after); err != nil {
				return err
			}
		}
	}
	return nil
}

// gone checks that the policy has no claim to a point with that time.
func (v *verdict) gone(p redoubt.Position, at int64, after *timeline.Timeline) error {
	pol := v.r.Policy
	claims := pol.Claims(after.Aged(p, at, v.timeOf), v.c.Now)
	switch {
	case len(claims) == 0:
		return nil
	case claims[0] < 0:
		return v.bad("%s is only %s old", p, time.Duration(v.c.Now-at))
	case claims[0] < len(pol.Tiers):
		return v.bad("%s is the last of its %s", p, pol.Tiers[claims[0]].Step)
	}
	return v.bad("%s is what the disks were when the oldest tier begins", p)
}

// timeOf returns the time of a write above the horizon as far as the catalog knows
// it: that of the horizon itself from the pass, else that of its segment.
func (v *verdict) timeOf(p redoubt.Position) (int64, bool) {
	h := v.s.history(v.g.ID, p.Epoch)
	i, ok := h.find(p.LSN)
	if !ok {
		return 0, false
	}
	rec := h.at(i)
	for _, ch := range v.c.Changes {
		if ch.Epoch == p.Epoch && ch.Horizon == p.LSN && ch.HorizonTime >= rec.firstTime && ch.HorizonTime <= rec.lastTime {
			return ch.HorizonTime, true
		}
	}
	if rec.first == p.LSN {
		return rec.firstTime, true
	}
	return rec.lastTime, true
}
