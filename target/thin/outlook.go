package thin

import (
	"context"
	"math"
	"slices"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/timeline"
)

// outlook is what a group's policy decides at one time.
type outlook struct {
	g        catalog.Group
	r        catalog.Retention
	past     timeline.Timeline
	now      int64
	dense    int64 // every write from this time on stays
	branches []redoubt.Stretch
	keep     map[redoubt.Epoch][]timeline.Staying // older than dense, rising; see Timeline.Sift
	drop     map[redoubt.Epoch][]redoubt.LSN
	marks    []timeline.Mark // bookmarks that come below the horizon
}

// decide applies policy (nil: the group's) to what the catalog knows.
func (th *Thinner) decide(ctx context.Context, id redoubt.GroupID, policy *timeline.Policy, now int64) (*outlook, error) {
	g, err := th.o.History.Group(id)
	if err != nil {
		return nil, err
	}
	o := &outlook{g: g, r: th.o.Catalog.Retention(id), now: now}
	if policy != nil {
		o.r.Policy = *policy
	}
	o.dense = now - int64(o.r.Policy.Every)
	past, _ := th.o.Catalog.Timeline(id)
	_, o.branches = past.Lines()
	o.marks = th.newMarks(o)
	past.Marks = append(slices.Clone(past.Marks), o.marks...)
	o.past = past
	o.keep, o.drop, err = past.Sift(o.r.Policy, now, th.o.History.Times(ctx, &o.g))
	return o, err
}

// newMarks finds the bookmarks that come below the horizon.
func (th *Thinner) newMarks(o *outlook) (out []timeline.Mark) {
	for _, f := range o.g.Lineage {
		head, ok := th.o.Catalog.Head(o.g.ID, f.Epoch)
		if !ok {
			continue
		}
		// What is below the horizon already is in the catalog's retention, or gone.
		st := redoubt.Stretch{Epoch: f.Epoch, From: max(f.At, o.r.Track(f.Epoch).Horizon, 1) - 1, To: head}
		bs := th.o.Catalog.Bookmarks(o.g.ID, st, catalog.MaxBookmarks, func(b *timeline.Bookmark) bool {
			_, overlay := timeline.ParseOverlayMark(b.Name) // Timeline.Keep keeps these only while they are needed
			return b.Time < o.dense && !overlay
		})
		for _, b := range slices.Backward(bs) {
			if m := (timeline.Mark{Position: b.Position, Time: b.Time, Name: b.Name}); !slices.Contains(o.r.Marks, m) {
				out = append(out, m)
			}
		}
	}
	return out
}

// changes turns the decision into changes of the catalog's tracks.
func (o *outlook) changes(ctx context.Context, th *Thinner) (out []catalog.TrackChange, err error) {
	times := th.o.History.Times(ctx, &o.g)
	for _, f := range o.g.Lineage {
		old := o.r.Track(f.Epoch)
		c := catalog.TrackChange{Epoch: f.Epoch, Horizon: old.Horizon}
		head, ok := th.o.Catalog.Head(o.g.ID, f.Epoch)
		if !ok || th.o.Catalog.SegmentCount(o.g.ID, f.Epoch) == 0 {
			continue
		}
		lsn, _, found, err := times.LastWrite(f.Epoch, head, o.dense-1)
		if err != nil {
			return nil, err
		}
		keepFrom := timeline.NoPoint
		if floor := th.floor.Load(); floor != nil && f.Epoch == o.g.Epoch {
			if from, ok := (*floor)(o.g); ok && from < head {
				keepFrom = from
			}
		}
		if found {
			c.Horizon = max(c.Horizon, min(lsn+1, keepFrom))
		}
		_, c.HorizonTime, _, err = times.LastWrite(f.Epoch, min(c.Horizon, head), math.MaxInt64)
		if err != nil {
			return nil, err
		}
		for _, k := range o.keep[f.Epoch] {
			if l := k.Position.LSN; l >= old.Horizon && l < c.Horizon {
				c.Keep = append(c.Keep, timeline.Kept{LSN: l, Time: k.Time})
			}
		}
		n, _ := slices.BinarySearch(o.drop[f.Epoch], keepFrom)
		c.Drop = o.drop[f.Epoch][:n]
		if c.Horizon != old.Horizon || len(c.Drop) > 0 {
			out = append(out, c)
		}
	}
	return out, nil
}

// tracksAfter returns the tracks that the changes leave.
func (o *outlook) tracksAfter(changes []catalog.TrackChange) (out timeline.Tracks) {
	for _, f := range o.g.Lineage {
		t := o.r.Track(f.Epoch)
		if i := slices.IndexFunc(changes, func(c catalog.TrackChange) bool { return c.Epoch == f.Epoch }); i >= 0 {
			left, _ := t.Without(changes[i].Drop, len(changes[i].Keep))
			t.Horizon, t.Points = changes[i].Horizon, append(left, changes[i].Keep...)
		}
		out = append(out, t)
	}
	return out
}

// marksKept returns the new bookmarks that stay.
func (o *outlook) marksKept(changes []catalog.TrackChange) (out []timeline.Mark) {
	for _, m := range o.marks {
		for _, c := range changes {
			belowHorizon := c.Epoch == m.Position.Epoch && m.Position.LSN < c.Horizon
			if belowHorizon && slices.ContainsFunc(c.Keep, func(k timeline.Kept) bool { return k.LSN == m.Position.LSN }) {
				out = append(out, m)
			}
		}
	}
	return out
}
