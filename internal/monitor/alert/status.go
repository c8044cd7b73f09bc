package alert

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/site/health"
	"github.com/redoubt-dr/redoubt/internal/site/health/healthpb"
)

// A View is the catalogs that hold a daemon's alerts: the site's on a node, and those of its
// watchdogs. The first one that has settings supplies the channels.
type View []*catalog.Catalog

func (v View) settings() (*settings, error) {
	for _, c := range v {
		if s, err := settingsTable.Get(c, single); s != nil || err != nil {
			return s, err
		}
	}
	return &settings{Hold: defaultHold, Repeat: defaultRepeat}, nil
}

// channelObject names a channel in events and incidents.
func channelObject(name string) string { return "channel/" + name }

// FailingChannels returns the health reasons of the channels that fail, by their object in the event log.
func FailingChannels(c *catalog.Catalog) map[string][]*adminv1.HealthReason {
	reasons := map[string][]*adminv1.HealthReason{}
	o, _ := outboxTable.Value(c, single) // A document that cannot be decoded has its own reason.
	for name, q := range o.Queues {
		cause := q.testFailure()
		if q.failing() {
			cause = q.Error
		}
		if cause == "" || wasReplaced(c, name) {
			continue
		}
		if q.Dropped > 0 {
			cause += fmt.Sprintf("; its queue is full, and %d messages were dropped", q.Dropped)
		}
		reasons[channelObject(name)] = healthpb.Messages(health.AlertFailing.New(name, cause))
	}
	return reasons
}

// wasReplaced reports whether a channel is a predecessor. Its failure is often why it was replaced.
func wasReplaced(c *catalog.Catalog, name string) bool {
	s, _ := loadSettings(c) // Unreadable settings have no channels.
	i := s.find(name)
	return i >= 0 && s.Channels[i].isPredecessor()
}

// Health returns a reason for each channel that fails.
func (v View) Health() (reasons []*adminv1.HealthReason) {
	for _, c := range v {
		failing := FailingChannels(c)
		for _, object := range slices.Sorted(maps.Keys(failing)) {
			reasons = append(reasons, failing[object]...)
		}
	}
	return reasons
}

// List returns the channels, the open incidents and the deliveries.
func (v View) List() (*adminv1.ListAlertsResponse, error) {
	s, err := v.settings()
	if err != nil {
		return nil, err
	}
	out := &adminv1.ListAlertsResponse{Hold: durationpb.New(s.Hold), Repeat: durationpb.New(s.Repeat)}
	for _, ch := range s.Channels {
		out.Channels = append(out.Channels, ch.describe())
	}
	for _, c := range v {
		incidents, err := incidentTable.All(c)
		o, outboxErr := outboxTable.Value(c, single)
		if err := errors.Join(err, outboxErr); err != nil {
			return nil, err
		}
		for _, in := range incidents {
			out.Incidents = append(out.Incidents, in.describe())
		}
		for _, ch := range out.Channels {
			out.Deliveries = append(out.Deliveries, describeQueue(ch, o.Queues[ch.Name])...)
		}
	}
	slices.SortStableFunc(out.Incidents, func(a, b *adminv1.AlertIncident) int { return cmp.Compare(a.Level, b.Level) })
	slices.SortStableFunc(out.Deliveries, func(a, b *adminv1.AlertDelivery) int { return b.Queued.AsTime().Compare(a.Queued.AsTime()) })
	return out, nil
}

func (in *incident) describe() *adminv1.AlertIncident {
	p, state := in.Problem, "recovering"
	if in.Announced == "" {
		state = "pending"
	} else if in.firing() {
		state = "firing"
	}
	return &adminv1.AlertIncident{Id: in.ID, Object: in.Object, Level: p.Level, State: state, Codes: p.Codes, Text: p.Text, Hint: p.Hint, Since: timestamppb.New(in.Since)}
}

// describeQueue returns the deliveries of q, and adds its state to ch.
func describeQueue(ch *adminv1.AlertChannel, q queue) (out []*adminv1.AlertDelivery) {
	ch.Waiting, ch.Error = ch.Waiting+uint32(len(q.Waiting)), cmp.Or(ch.Error, q.Error, q.testFailure())
	for i, d := range slices.Concat(q.Recent, q.Waiting) {
		x := &adminv1.AlertDelivery{Id: d.ID, Channel: ch.Name, Subject: d.Subject, State: "waiting", Attempts: uint32(d.Attempts), Error: d.Error, Queued: timestamppb.New(d.Queued)}
		switch {
		case d.Dropped:
			x.State, x.Finished = "dropped", timestamppb.New(d.Finished)
		case i < len(q.Recent):
			x.State, x.Finished = "delivered", timestamppb.New(d.Finished)
			if d.Finished.After(ch.LastDelivery.AsTime()) {
				ch.LastDelivery = x.Finished
			}
		case i == len(q.Recent) && q.Failures > 0:
			x.State, x.Error = "failing", q.Error
		}
		out = append(out, x)
	}
	return out
}

// Test sends a test message to the named channel, or if name is empty to all that were not replaced.
// It bypasses the queues, so it also works without a quorum.
func (v View) Test(ctx context.Context, t *Transport, name string) (*adminv1.TestAlertsResponse, error) {
	s, err := v.settings()
	if err != nil {
		return nil, err
	}
	return s.test(ctx, t, name)
}

func (s *settings) test(ctx context.Context, t *Transport, name string) (*adminv1.TestAlertsResponse, error) {
	switch {
	case len(s.Channels) == 0:
		return nil, &redoubt.Error{Op: "test alerts", Err: fmt.Errorf("%s has no alert channel: %w", t.Sender, redoubt.ErrState),
			Hint: "run redoubt alert setup on a node; within 15 seconds, a protected host gets the channels whose --hosts includes it"}
	case name != "" && s.find(name) < 0:
		return nil, noChannel(name)
	}
	out := &adminv1.TestAlertsResponse{Sender: t.Sender}
	var running sync.WaitGroup
	for _, ch := range s.Channels {
		if wanted := ch.Name == name || name == "" && !ch.isPredecessor(); !wanted {
			continue
		}
		result := &adminv1.AlertTest{Channel: ch.Name}
		out.Results = append(out.Results, result)
		running.Go(func() {
			m := newMessage(typeTest, time.Now())
			m.Subject, m.Text = SubjectPrefix+"Test message", "This is a test of the alert channel "+ch.Name+". No action is needed."
			if f := t.send(ctx, &ch, m); f != nil {
				result.Error, result.Hint = f.cause, f.hint
			}
		})
	}
	running.Wait()
	return out, ctx.Err()
}
