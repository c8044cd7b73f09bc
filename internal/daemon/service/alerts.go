package service

import (
	"context"
	"log/slog"
	"sync/atomic"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/monitor/alert"
)

// alerts answers the requests about alert channels.
type alerts struct {
	target    *Target // nil without the role
	log       *slog.Logger
	view      alert.View
	transport *alert.Transport

	healthRounds atomic.Uint64
}

// HealthRounds returns how often this node, as the leader, has evaluated and recorded the site's health.
func (s *alerts) HealthRounds() uint64 { return s.healthRounds.Load() }

// UseAlerts connects the service to the daemon's alerts. It is called once, before the first request.
func (s *alerts) UseAlerts(view alert.View, t *alert.Transport) { s.view, s.transport = view, t }

// ListAlerts lists the channels, the open incidents and the deliveries.
func (s *alerts) ListAlerts(ctx context.Context, _ *adminv1.ListAlertsRequest) (*adminv1.ListAlertsResponse, error) {
	if err := s.catchUp(ctx); err != nil {
		return nil, err
	}
	return s.view.List()
}

// TestAlerts sends a test message from this daemon.
func (s *alerts) TestAlerts(ctx context.Context, r *adminv1.TestAlertsRequest) (*adminv1.TestAlertsResponse, error) {
	if err := s.catchUp(ctx); err != nil {
		return nil, err
	}
	if s.target == nil || s.target.Node.Quorum().Lost {
		return s.view.Test(ctx, s.transport, r.GetName())
	}
	out, err := alert.TestSite(ctx, s.target.Node, s.transport, r.GetName())
	if out != nil && err != nil {
		s.log.Warn("cannot record the result of an alert test", "err", err)
		err = nil
	}
	return out, err
}

func (s *alerts) catchUp(ctx context.Context) error {
	if s.target == nil {
		return nil
	}
	return s.target.Node.Barrier(ctx)
}

// PutAlertChannel adds or replaces a channel.
func (s *alerts) PutAlertChannel(ctx context.Context, r *adminv1.PutAlertChannelRequest) (*adminv1.PutAlertChannelResponse, error) {
	if len(r.GetKeep()) > 0 { // A stale catalog would bring back a secret that has been replaced.
		if err := s.catchUp(ctx); err != nil {
			return nil, err
		}
	}
	delay, err := s.target.weakeningDelay()
	if err != nil {
		return nil, err
	}
	out, err := alert.PutChannel(ctx, s.target.Node, r, alert.PutOptions{Keys: s.target.Keys, KeepReplaced: delay > 0})
	if err == nil && r.GetScript() != "" {
		if warning := s.transport.ScriptWarning(r.GetScript()); warning != "" {
			out.Warnings = append(out.Warnings, warning)
		}
	}
	return out, err
}

// DeleteAlertChannel removes a channel and its waiting messages.
func (s *alerts) DeleteAlertChannel(ctx context.Context, r *adminv1.DeleteAlertChannelRequest) (*adminv1.DeleteAlertChannelResponse, error) {
	discarded, err := alert.DeleteChannel(ctx, s.target.Node, r.GetName())
	return &adminv1.DeleteAlertChannelResponse{Discarded: uint32(discarded)}, err
}

// SetAlertTiming changes the hold time and the time between reminders.
func (s *alerts) SetAlertTiming(ctx context.Context, r *adminv1.SetAlertTimingRequest) (*adminv1.SetAlertTimingResponse, error) {
	return alert.SetTiming(ctx, s.target.Node, r)
}
