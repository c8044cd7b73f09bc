package service

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/monitor/events"
	"github.com/redoubt-dr/redoubt/timeline"
)

// LockRetention sets or extends a group's lock, and reports what that costs.
func (s *retention) LockRetention(ctx context.Context, r *adminv1.LockRetentionRequest) (*adminv1.LockRetentionResponse, error) {
	period, err := timeline.ParseSpan(r.GetPeriod())
	if err != nil {
		return nil, err
	}
	if err := s.target.Node.Barrier(ctx); err != nil {
		return nil, err
	}
	c, cmd := s.target.Node.Catalog(), catalog.SetLock{Group: redoubt.GroupID(r.GetGroup()), Period: period, By: caller(ctx)}
	lock, err := c.PreviewLock(cmd)
	if err != nil {
		return nil, err
	}
	cost, err := s.target.Store.Retention().LockCost(ctx, cmd.Group, &lock)
	if err != nil {
		return nil, err
	}
	out := &adminv1.LockRetentionResponse{Lock: s.target.lockDetails(ctx, cmd.Group, &lock, false), Cost: &adminv1.LockCost{StoredBytes: cost.Stored,
		GrowthBytesPerDay: cost.Rate, NeedsBytes: cost.Needs, ExtraBytes: cost.Extra, FreeBytes: cost.Free, ShortAt: admin.FromNanos(cost.End)}}
	if !r.GetDryRun() {
		if err := s.target.ensure(ctx, cmd); err != nil {
			return nil, err
		}
		out.Lock = s.target.lockOf(ctx, cmd.Group, false)
	}
	return out, nil
}

// UnlockRetention withdraws what is still in its grace period.
func (s *retention) UnlockRetention(ctx context.Context, r *adminv1.UnlockRetentionRequest) (*adminv1.UnlockRetentionResponse, error) {
	id := redoubt.GroupID(r.GetGroup())
	if err := s.target.Policies.AllowUnlock(ctx, id); err != nil {
		return nil, err
	}
	if _, err := s.target.Node.Propose(ctx, catalog.WithdrawLock{Group: id}); err != nil {
		return nil, err
	}
	return &adminv1.UnlockRetentionResponse{Lock: s.target.lockOf(ctx, id, false)}, nil
}

// GetLockSettings returns the site's rules for new locks.
func (s *retention) GetLockSettings(ctx context.Context, _ *adminv1.GetLockSettingsRequest) (*adminv1.LockSettings, error) {
	if err := s.target.Node.Barrier(ctx); err != nil {
		return nil, err
	}
	v := s.target.Node.Catalog().LockSettings()
	return &adminv1.LockSettings{Max: durationpb.New(v.Max), Grace: durationpb.New(v.Grace), Interval: durationpb.New(v.Interval)}, nil
}

// SetLockSettings changes the site's rules for new locks.
func (s *retention) SetLockSettings(ctx context.Context, r *adminv1.SetLockSettingsRequest) (*adminv1.LockSettings, error) {
	err := s.target.Node.Barrier(ctx)
	v := s.target.Node.Catalog().LockSettings()
	set := func(field *time.Duration, text string) {
		if err == nil && text != "" {
			*field, err = timeline.ParseSpan(text)
		}
	}
	set(&v.Max, r.GetMax())
	set(&v.Grace, r.GetGrace())
	set(&v.Interval, r.GetInterval())
	if err != nil {
		return nil, err
	}
	if err := s.target.ensure(ctx, catalog.SetLockSettings{Settings: v}); err != nil {
		return nil, err
	}
	return s.GetLockSettings(ctx, nil)
}

// lockStatus summarises a group's lock, or returns nil if it has none.
func lockStatus(c *catalog.Catalog, id redoubt.GroupID) *adminv1.RetentionLock {
	if l, ok := c.Lock(id); ok {
		return lockSummary(c, id, &l)
	}
	return nil
}

func lockSummary(c *catalog.Catalog, id redoubt.GroupID, l *catalog.Lock) *adminv1.RetentionLock {
	now := c.LockTime()
	out := &adminv1.RetentionLock{Period: durationpb.New(l.Period), Policy: l.Policy(), FirmPeriod: durationpb.New(l.Firm), By: l.By}
	if l.InGrace() {
		out.GraceLeft = durationpb.New(l.GraceEnds - now)
	}
	if g, _ := c.Group(id); g.State == catalog.StateUnprotected {
		out.DeletableIn = durationpb.New(max(0, l.Active+l.Period-now))
	}
	return out
}

// lockOf describes a group's lock with its points, or returns nil if it has none.
func (t *Target) lockOf(ctx context.Context, id redoubt.GroupID, list bool) *adminv1.RetentionLock {
	if l, ok := t.Node.Catalog().Lock(id); ok {
		return t.lockDetails(ctx, id, &l, list)
	}
	return nil
}

func (t *Target) lockDetails(ctx context.Context, id redoubt.GroupID, l *catalog.Lock, list bool) *adminv1.RetentionLock {
	c := t.Node.Catalog()
	out, points := lockSummary(c, id, l), l.Points()
	if len(points) == 0 {
		return out
	}
	g, _ := c.Group(id)
	past, _ := c.Timeline(id)
	times := t.Store.History().Times(ctx, &g)
	oldest, _ := past.TimeOf(points[0], times) // a time that cannot be read stays unset
	newest, _ := past.TimeOf(points[len(points)-1], times)
	out.Points, out.Oldest, out.Newest = uint64(len(points)), admin.FromNanos(oldest), admin.FromNanos(newest)
	if list {
		for _, p := range points {
			out.LockedPoints = append(out.LockedPoints, p.String())
		}
	}
	return out
}

// describeLock describes a group's lock for the event log.
func describeLock(c *catalog.Catalog, id redoubt.GroupID) string {
	l, ok := c.Lock(id)
	switch {
	case !ok:
		return ""
	case l.InGrace():
		return fmt.Sprintf("%s (%s), in its grace period", timeline.FormatSpan(l.Period), l.Policy())
	}
	return fmt.Sprintf("%s (%s), firm", timeline.FormatSpan(l.Period), l.Policy())
}

// lockActivities makes the event log record each change of a group's lock, whatever caused it.
func lockActivities(c *catalog.Catalog, id redoubt.GroupID) []events.Activity {
	l, ok := c.Lock(id)
	if !ok {
		return nil
	}
	return []events.Activity{{Key: "lock", Event: events.Event{Time: time.Now(), Kind: events.KindLock, Action: events.ActionChange,
		Object: "group/" + string(id), New: describeLock(c, id), Outcome: events.OK, Text: "set by " + l.By}}}
}
