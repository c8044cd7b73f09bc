package service

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/target/thin"
	"github.com/redoubt-dr/redoubt/timeline"
)

// retention says which recovery points are kept, and for how long.
type retention struct{ target *Target }

// GetRetention says what is kept of a group.
func (s *retention) GetRetention(ctx context.Context, r *adminv1.GetRetentionRequest) (*adminv1.GetRetentionResponse, error) {
	id := redoubt.GroupID(r.GetGroup())
	tiers, err := s.target.Store.Retention().Tiers(ctx, id)
	if err != nil {
		return nil, err
	}
	k, stuck, err := s.target.Store.Retention().State(id)
	if err != nil {
		return nil, err
	}
	out := &adminv1.GetRetentionResponse{Policy: k.Policy.String(), Chosen: k.Set, Clock: admin.FromNanos(k.Clock), Tiers: retentionTiers(tiers), Plans: k.Plans,
		DroppedSegments: k.DroppedSegments, FreedBytes: k.FreedBytes, CompactionBacklog: s.target.compactionBacklog(id)}
	out.Lock = s.target.lockOf(ctx, id, r.GetListLockedPoints())
	out.BySitePolicy = !k.Set && s.target.Policies.Allots(id)
	for i := range k.Pins {
		out.Pins = append(out.Pins, pin(&k.Pins[i]))
	}
	if k.Plan != nil {
		out.Phase, out.SegmentsLeft = k.Plan.Phase.String(), k.Plan.Left()
	}
	out.Stopped, out.Hint = errorText(stuck), redoubt.Hint(stuck)
	return out, nil
}

// compactionBacklog returns nil if nothing waits for compaction.
func (t *Target) compactionBacklog(id redoubt.GroupID) *durationpb.Duration {
	g, _ := t.Node.Catalog().Group(id)
	if behind := t.Store.Retention().Backlog(&g); behind > 0 {
		return durationpb.New(behind)
	}
	return nil
}

// PlanRetention says what a policy would do.
func (s *retention) PlanRetention(ctx context.Context, r *adminv1.PlanRetentionRequest) (*adminv1.PlanRetentionResponse, error) {
	var policy *timeline.Policy
	if r.GetPolicy() != "" {
		p, err := timeline.ParsePolicy(r.GetPolicy())
		if err != nil {
			return nil, err
		}
		policy = &p
	}
	p, err := s.target.Store.Retention().Preview(ctx, redoubt.GroupID(r.GetGroup()), policy)
	if err != nil {
		return nil, err
	}
	out := &adminv1.PlanRetentionResponse{Policy: p.Policy.String(), Now: admin.FromNanos(p.Now), FreesAtMostBytes: p.Frees, Tiers: retentionTiers(p.Tiers),
		FreeBytes: p.Forecast.Free, GrowthBytesPerDay: p.Forecast.Rate, NeedsBytes: p.Forecast.Needs}
	for _, k := range p.Keep {
		out.Keep = append(out.Keep, &adminv1.RetentionReason{Reason: k.Reason, Points: k.Points})
	}
	for _, d := range p.Drop {
		out.Drop = append(out.Drop, &adminv1.RetentionReason{Reason: d.Reason, Points: d.Points, Oldest: admin.FromNanos(d.Oldest), Newest: admin.FromNanos(d.Newest)})
	}
	if p.Forecast.Short {
		out.ShortAt, out.ShortReachSeconds = admin.FromNanos(p.Forecast.End), p.Forecast.Reach.Seconds()
	}
	return out, nil
}

// SetRetention changes a policy.
func (s *retention) SetRetention(ctx context.Context, r *adminv1.SetRetentionRequest) (*adminv1.SetRetentionResponse, error) {
	p, err := timeline.ParsePolicy(r.GetPolicy())
	if err != nil {
		return nil, err
	}
	err = s.target.ensure(ctx, catalog.SetPolicy{Group: redoubt.GroupID(r.GetGroup()), Policy: p})
	return &adminv1.SetRetentionResponse{Policy: p.String()}, err
}

// PinPoint keeps a point.
func (s *retention) PinPoint(ctx context.Context, r *adminv1.PinPointRequest) (*adminv1.PinPointResponse, error) {
	p, warnings, err := s.setPin(ctx, timeline.PinOperator, r.GetGroup(), r.GetName(), r.GetPoint(), r.GetUntil())
	if err != nil {
		return nil, err
	}
	return &adminv1.PinPointResponse{Pin: p, Warnings: warnings}, nil
}

// HoldPoint keeps a point up to a date.
func (s *retention) HoldPoint(ctx context.Context, r *adminv1.HoldPointRequest) (*adminv1.HoldPointResponse, error) {
	if r.GetUntil() == nil {
		return nil, &redoubt.Error{Op: "hold a recovery point of group", Object: r.GetGroup(), Err: redoubt.ErrInvalid, Hint: "a hold needs an expiry date: use --until TIME"}
	}
	if err := holdable(r.GetGroup(), time.Now(), r.GetUntil().AsTime()); err != nil {
		return nil, err
	}
	p, warnings, err := s.setPin(ctx, timeline.PinHold, r.GetGroup(), r.GetName(), r.GetPoint(), r.GetUntil())
	return &adminv1.HoldPointResponse{Pin: p, Warnings: warnings}, err
}

// holdMost is how far ahead a hold may end: no operator can end it sooner, so a slip of the
// year would keep the point for ever.
const holdMost = 12 * 366 * 24 * time.Hour

func holdable(group string, now, until time.Time) error {
	if until.Sub(now) <= holdMost {
		return nil
	}
	return &redoubt.Error{Op: "hold a recovery point of group", Object: group, Err: fmt.Errorf("the hold would last until %s, in %d years: %w", until.UTC().Format(time.DateOnly), int(until.Sub(now).Hours()/24/365), redoubt.ErrInvalid),
		Hint: "a hold cannot be removed early, so it must expire within 12 years; to extend it later, repeat the command with a later date"}
}

// setPin finds the point, that of the pin of the same name if none is named,
// and pins it.
func (s *retention) setPin(ctx context.Context, kind timeline.PinKind, group, name string, at *adminv1.PointSpec, until *timestamppb.Timestamp) (_ *adminv1.Pin, warnings []string, _ error) {
	id := redoubt.GroupID(group)
	p := timeline.Pin{Name: name, Kind: kind, Until: admin.ToNanos(until), By: caller(ctx)}
	if err := s.target.Node.Barrier(ctx); err != nil {
		return nil, nil, err
	}
	for _, old := range s.target.Node.Catalog().Retention(id).Pins {
		if old.Name == name && at.GetAt() == nil {
			p.Position, p.Time = old.Position, old.Time
		}
	}
	if p.Position.IsZero() {
		spec, err := admin.ToPoint(at)
		if err != nil {
			return nil, nil, err
		}
		found, err := s.target.Store.History().Find(ctx, id, spec)
		if err != nil {
			return nil, nil, err
		}
		p.Position, p.Time, warnings = found.Position, found.Time.UnixNano(), found.Warnings
	}
	if err := s.target.ensure(ctx, catalog.SetPin{Group: id, Pin: p}); err != nil {
		return nil, nil, explainPinLimit(err, group, len(s.target.Node.Catalog().Retention(id).Pins))
	}
	return pin(&p), append(warnings, s.target.pointWarnings(ctx, id, p.Position)...), nil
}

// UnpinPoint ends a pin.
func (s *retention) UnpinPoint(ctx context.Context, r *adminv1.UnpinPointRequest) (*adminv1.UnpinPointResponse, error) {
	_, err := s.target.Node.Propose(ctx, catalog.RemovePin{Group: redoubt.GroupID(r.GetGroup()), Name: r.GetName()})
	return &adminv1.UnpinPointResponse{}, err
}

// AcceptLoss gives up the recovery points that need lost segments.
func (s *retention) AcceptLoss(ctx context.Context, r *adminv1.AcceptLossRequest) (*adminv1.AcceptLossResponse, error) {
	segments, err := s.target.Store.AcceptLoss(ctx, redoubt.GroupID(r.GetGroup()))
	return &adminv1.AcceptLossResponse{Segments: segments}, err
}

// ConfirmClock lets retention's clock jump to the newest write's time.
func (s *retention) ConfirmClock(ctx context.Context, r *adminv1.ConfirmClockRequest) (*adminv1.ConfirmClockResponse, error) {
	to, err := s.target.Store.Retention().ConfirmClock(ctx, redoubt.GroupID(r.GetGroup()))
	return &adminv1.ConfirmClockResponse{Clock: stamp(to)}, err
}

func pin(p *timeline.Pin) *adminv1.Pin {
	return &adminv1.Pin{Name: p.Name, Kind: p.Kind.String(), Position: admin.FromPosition(p.Position), Time: stamp(time.Unix(0, p.Time)), Until: admin.FromNanos(p.Until), By: p.By}
}

func retentionTiers(ts []thin.Tier) (out []*adminv1.RetentionTier) {
	for _, t := range ts {
		out = append(out, &adminv1.RetentionTier{Name: t.Name, Points: t.Points, StoredBytes: t.Bytes, Oldest: admin.FromNanos(t.Oldest), Newest: admin.FromNanos(t.Newest)})
	}
	return out
}

// explainPinLimit adds the limit and a hint to the refusal of a pin in a group that has the most
// pins it can have. The catalog's own text cannot change, because all versions must agree on it.
func explainPinLimit(err error, group string, pins int) error {
	if pins < catalog.MaxPins || !errors.Is(err, redoubt.ErrInvalid) {
		return err
	}
	return &redoubt.Error{Op: "pin a recovery point of group", Object: group,
		Err:  fmt.Errorf("the group has %d pins and holds, and the limit is %d: %w", pins, catalog.MaxPins, redoubt.ErrInvalid),
		Hint: "remove a pin (redoubt retention show, redoubt retention unpin), or wait until a hold (a pin that cannot be removed early) expires; existing holds can still be extended"}
}
