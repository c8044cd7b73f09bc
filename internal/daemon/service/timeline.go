package service

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster"
	"github.com/redoubt-dr/redoubt/target/check"
	"github.com/redoubt-dr/redoubt/target/history"
	"github.com/redoubt-dr/redoubt/timeline"
)

// Bounds of an answer of GetTimeline.
const (
	defaultBuckets = 200
	maxBuckets     = 2000
)

// GetTimeline counts the writes of a range of time, and lists what happened in it.
func (s *points) GetTimeline(ctx context.Context, r *adminv1.GetTimelineRequest) (*adminv1.GetTimelineResponse, error) {
	ctx, read := cluster.ReadOnly(ctx)
	all, err := s.target.Store.History().List(ctx, redoubt.GroupID(r.GetGroup()))
	if err != nil {
		return nil, err
	}
	earliest, latest := all.Span(ctx)
	b, err := buckets(r, earliest, max(latest+1, time.Now().UnixNano()))
	if err != nil {
		return nil, err
	}
	events, err := all.Events(ctx, b)
	if err != nil {
		return nil, err
	}
	events = append(events, s.target.suspicionEvents(redoubt.GroupID(r.GetGroup()), b)...)
	slices.SortStableFunc(events, func(a, b history.Event) int { return cmp.Compare(a.Time, b.Time) })
	d := all.Density(ctx, b)
	out := &adminv1.GetTimelineResponse{From: timestamppb.New(time.Unix(0, b.From)), To: admin.FromNanos(b.To), Earliest: admin.FromNanos(earliest), Latest: admin.FromNanos(latest),
		Writes: d.Writes, Points: d.Points, Estimated: d.Estimated, NoLeader: read.NoLeader()}
	out.Lock = s.target.lockOf(ctx, redoubt.GroupID(r.GetGroup()), false)
	for _, p := range d.Singles {
		out.Singles = append(out.Singles, &adminv1.TimelineWrite{Point: p.Position.String(), Time: admin.FromNanos(p.Time)})
	}
	for _, e := range events {
		out.Events = append(out.Events, timelineEvent(e))
	}
	s.target.addArchived(out, redoubt.GroupID(r.GetGroup()), b)
	return out, nil
}

// buckets reads the range of a request. Times are cut to what Unix nanoseconds can say.
func buckets(r *adminv1.GetTimelineRequest, earliest, now int64) (history.Buckets, error) {
	nanos := func(t *timestamppb.Timestamp, unset int64) int64 {
		if t == nil {
			return unset
		}
		return max(0, int64(t.AsTime().Sub(time.Unix(0, 0))))
	}
	b := history.Buckets{From: nanos(r.GetFrom(), cmp.Or(earliest, now-int64(time.Hour))), To: nanos(r.GetTo(), now),
		N: int(min(cmp.Or(r.GetBuckets(), defaultBuckets), maxBuckets))}
	if b.From >= b.To {
		return b, &redoubt.Error{Op: "show the timeline of", Object: r.GetGroup(), Err: fmt.Errorf("the time range is empty: %w", redoubt.ErrInvalid), Hint: "the start of the range must be earlier than its end"}
	}
	return b, nil
}

func timelineEvent(e history.Event) *adminv1.TimelineEvent {
	switch {
	case e.Check == nil:
	case e.Check.Passed:
		e.Kind = "check-passed"
	case check.NotRun(e.Check.Receipt):
		e.Kind = "check-not-run"
	default:
		e.Kind = "check-failed"
	}
	return &adminv1.TimelineEvent{Kind: e.Kind, Name: e.Name, Point: e.Position.String(), Time: admin.FromNanos(e.Time), Until: admin.FromNanos(e.Until), By: e.By, More: e.More}
}

// ResolvePoint finds a point as a failover would, and describes it.
func (s *points) ResolvePoint(ctx context.Context, r *adminv1.ResolvePointRequest) (*adminv1.ResolvePointResponse, error) {
	ctx, read := cluster.ReadOnly(ctx)
	id, c := redoubt.GroupID(r.GetGroup()), s.target.Node.Catalog()
	spec, err := timeline.ParsePoint(r.GetPoint())
	if err != nil {
		return nil, err
	}
	if g, _ := c.Group(id); r.GetBeforeFailover() {
		spec.Before = g.Before
	}
	found, err := s.target.Store.History().Find(ctx, id, spec)
	if err != nil {
		return nil, err
	}
	pos, at := found.Position, found.Time
	g, _ := c.Group(id)
	last, shared := g.Written(pos), sharedWrites(g.Lineage.Path(pos), g.Lineage.Path(g.Committed))
	out := &adminv1.ResolvePointResponse{Point: pos.String(), Time: stamp(at), Disks: point(history.Point{Disks: c.DisksAt(id, pos)}, g.Disks).Disks,
		OnBranch: shared < pos.LSN, LaterWrites: uint64(g.Committed.LSN - shared), NoLeader: read.NoLeader(), Warnings: s.target.foundWarnings(ctx, id, found)}
	if hint := s.target.Store.History().BranchHint(ctx, &g, spec, at); hint != "" {
		out.Warnings = append(out.Warnings, hint)
	}
	if s.target.lacksData(ctx, id, pos) {
		out.Warnings = append(out.Warnings, "DATA LOST: part of this recovery point cannot be read, because the stored data is damaged; the rest can")
	}
	if spec.Clean {
		out.Reason = s.target.cleanReason(id, cmp.Or(spec.Before, g.Committed), pos)
	}
	for _, b := range c.Bookmarks(id, redoubt.Stretch{Epoch: last.Epoch, From: last.LSN - 1, To: last.LSN}, 1, nil) {
		out.Bookmark = bookmark(&b)
	}
	for _, k := range c.Checks(id) {
		if g.Written(k.Position) == last {
			out.Check = checkInfo(&k, false)
		}
	}
	return out, nil
}

// find returns a point that is written as --at takes it.
func (t *Target) find(ctx context.Context, id redoubt.GroupID, at string) (history.Found, error) {
	spec, err := timeline.ParsePoint(at)
	if err != nil {
		return history.Found{}, err
	}
	return t.Store.History().Find(ctx, id, spec)
}

// resolve is find for a caller that does not open the point for a user.
func (t *Target) resolve(ctx context.Context, id redoubt.GroupID, at string) (redoubt.Position, time.Time, error) {
	found, err := t.find(ctx, id, at)
	return found.Position, found.Time, err
}

// foundWarnings is pointWarnings with the doubts about the choice of the point.
func (t *Target) foundWarnings(ctx context.Context, id redoubt.GroupID, found history.Found) []string {
	return append(found.Warnings, t.pointWarnings(ctx, id, found.Position)...)
}

// sharedWrites returns the last LSN that two histories have in common.
func sharedWrites(a, b []redoubt.Stretch) redoubt.LSN {
	for _, x := range a {
		for _, y := range b {
			if x.Epoch == y.Epoch {
				return min(x.To, y.To)
			}
		}
	}
	return 0
}
