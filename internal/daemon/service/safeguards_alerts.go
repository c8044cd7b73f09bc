package service

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/durationpb"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/errtext"
	"github.com/redoubt-dr/redoubt/internal/monitor/alert"
	"github.com/redoubt-dr/redoubt/internal/monitor/events"
	"github.com/redoubt-dr/redoubt/internal/safeguard/requests"
	"github.com/redoubt-dr/redoubt/timeline"
)

// This file delays the changes after which people would hear less: the delay of a deletion is of no
// use if no one is told. Such requests are urgent, so that channels of every level announce them.

const (
	timingKey     = "alert-timing"
	forwardingKey = "event-forwarding"
)

func channelKey(name string) string { return "channel/" + name }

// weakeningDelay returns how long a change waits that weakens the alerts, the archive or the
// forwarding of events. A site that has no recovery points yet has nothing to lose.
func (t *Target) weakeningDelay() (time.Duration, error) {
	site, err := requests.GetSettings(t.Node.Catalog())
	if !t.hasPoints() {
		return 0, err
	}
	return site.Delay, err
}

// hasPoints reports whether any group has a recovery point.
func (t *Target) hasPoints() bool {
	return slices.ContainsFunc(t.Node.Catalog().Groups(), func(g catalog.Group) bool { return g.Baseline != 0 })
}

// change answers a call that sets or removes the thing that r.Key names. If the call weakens
// protection, it is postponed with the response unchanged. Otherwise it needs only approval.
func (c *guardedCall) change(ctx context.Context, r requests.Request, weakens bool, unchanged connect.AnyResponse) (connect.AnyResponse, error) {
	delay, err := c.site.weakeningDelay()
	if err != nil {
		return nil, err
	}
	r.Urgent = weakens
	if weakens && delay > 0 {
		return c.postpone(ctx, c.method, c.request, r, unchanged)
	}
	key := r.Key
	if r.Repeat { // It replaces other requests only once its author has repeated it.
		r.Key = ""
	}
	approving := *c
	approving.next = func(ctx context.Context) (connect.AnyResponse, error) { return c.approved(ctx, r) }
	return approving.supersede(ctx, key)
}

// guardPutAlertChannel never delays the new channel, and lets the first one through without approval.
// It requests the removal of a replaced channel that the handler has kept.
func guardPutAlertChannel(ctx context.Context, c *guardedCall) (connect.AnyResponse, error) {
	if err := c.awaitSafeguards(ctx); err != nil { // A new site also gets its keys then.
		return nil, err
	}
	var out connect.AnyResponse
	channels, err := alert.Standings(c.catalog())
	if err == nil && len(channels) == 0 {
		out, err = c.next(ctx)
	} else {
		out, err = c.approved(ctx, requests.Request{Summary: "add or replace an alert channel", Repeat: true})
	}
	if err != nil {
		return nil, err
	}
	// An error from here on is only a warning, because the response may have a key that is shown once.
	put := out.Any().(*adminv1.PutAlertChannelResponse)
	key := channelKey(put.GetChannel().GetName())
	cancelled, err := c.requestStore.CancelAll(ctx, func(r *requests.Request) bool { return r.Key == key }, c.author(ctx), "the channel was set up again")
	for _, r := range cancelled {
		addWarning(out, cancelledWarning(r))
	}
	if err != nil {
		addWarning(out, "cannot cancel the requests to remove the channel, which will end by themselves: "+errtext.Describe(err))
	}
	if put.KeptAs == "" {
		return out, nil
	}
	if err := c.retire(ctx, put.KeptAs, out); err != nil {
		addWarning(out, fmt.Sprintf("cannot request the removal of the replaced channel: %s; run redoubt alert remove %s", errtext.Describe(err), put.KeptAs))
	}
	return out, nil
}

// retire requests the removal of a channel that has been replaced, and names the request in out.
func (c *guardedCall) retire(ctx context.Context, name string, out connect.AnyResponse) error {
	channels, err := alert.Standings(c.catalog())
	if err != nil {
		return err
	}
	r := channelRemoval(name, channels[name])
	r.Summary = fmt.Sprintf("remove the replaced alert channel %s (%s)", name, channels[name].Channel.GetDestination())
	r.Urgent, r.SkipsApproval = true, len(c.rules.Approvers) > 0 // They have approved the replacement.
	_, err = c.postpone(ctx, "DeleteAlertChannel", &adminv1.DeleteAlertChannelRequest{Name: name}, r, out)
	return err
}

func channelRemoval(name string, ch alert.Standing) requests.Request {
	return requests.Request{Key: channelKey(name), Summary: "remove the alert channel " + name, Subject: map[string]string{"revision": strconv.Itoa(ch.Revision)}}
}

func guardDeleteAlertChannel(ctx context.Context, c *guardedCall) (connect.AnyResponse, error) {
	name := c.request.(*adminv1.DeleteAlertChannelRequest).GetName()
	channels, err := alert.Standings(c.catalog())
	if err != nil {
		return nil, err
	}
	return c.change(ctx, channelRemoval(name, channels[name]), channels[name].Delivered, connect.NewResponse(&adminv1.DeleteAlertChannelResponse{}))
}

// removedChannel returns the name of the channel that a DeleteAlertChannel request removes, or "".
func removedChannel(r *requests.Request) string {
	return strings.TrimPrefix(r.Key, channelKey("")) // Earlier versions stored no key.
}

// keepChannel follows the cancellation of a channel's removal, and returns a note if it fails.
func (s *heldRequests) keepChannel(ctx context.Context, name string) string {
	if err := alert.Reinstate(ctx, s.site.Node, name); err != nil {
		return fmt.Sprintf("channel %s stays, but may still count as replaced (%s); set it up again", name, errtext.Describe(err))
	}
	return ""
}

func channelChanged(s *Service, r *requests.Request) string {
	channels, err := alert.Standings(s.router.target.Node.Catalog())
	name := removedChannel(r)
	switch ch, exists := channels[name]; {
	case err != nil, name == "": // The handler reports the error.
	case !exists:
		return "the channel no longer exists"
	case strconv.Itoa(ch.Revision) != r.Subject["revision"]:
		return "the channel was set up again"
	}
	return ""
}

// stillAnnouncing keeps a channel until it has been told of its removal, even if the delay is
// shorter than the hold time, or was skipped.
func stillAnnouncing(s *Service, r *requests.Request) bool {
	c := s.router.target.Node.Catalog()
	channels, _ := alert.Standings(c) // The handler reports the error.
	return r.Urgent && (alert.Unannounced(c, r.ID) || channels[removedChannel(r)].Busy)
}

func guardSetAlertTiming(ctx context.Context, c *guardedCall) (connect.AnyResponse, error) {
	q := c.request.(*adminv1.SetAlertTimingRequest)
	hold, repeat, badTiming := alert.Timing(c.catalog())
	channels, badChannels := alert.Standings(c.catalog())
	if err := cmp.Or(badTiming, badChannels, alert.CheckTiming(q.GetHold().AsDuration(), q.GetRepeat().AsDuration())); err != nil {
		return nil, err
	}
	now := &adminv1.SetAlertTimingResponse{Hold: durationpb.New(hold), Repeat: durationpb.New(repeat)}
	newHold, newRepeat := cmp.Or(q.GetHold(), now.Hold).AsDuration(), cmp.Or(q.GetRepeat(), now.Repeat).AsDuration()
	remindsLess := repeat != 0 && (newRepeat == 0 || newRepeat > repeat)
	heard := slices.ContainsFunc(slices.Collect(maps.Values(channels)), func(ch alert.Standing) bool { return ch.Delivered })
	reminders := "no reminders"
	if newRepeat > 0 {
		reminders = "reminders every " + timeline.FormatSpan(newRepeat)
	}
	r := requests.Request{Key: timingKey, Summary: fmt.Sprintf("change the timing of alerts to a hold time of %s and %s", timeline.FormatSpan(newHold), reminders)}
	return c.change(ctx, r, heard && (newHold > hold || remindsLess), connect.NewResponse(now))
}

// guardForwardEvents lets the first destination through, because it silences nothing. One that fails
// can be replaced without the delay.
func guardForwardEvents(ctx context.Context, c *guardedCall) (connect.AnyResponse, error) {
	q := c.request.(*adminv1.ForwardEventsRequest)
	now, err := events.GetForwarding(c.catalog())
	if err == nil && now.To == events.Off {
		return c.supersede(ctx, forwardingKey)
	}
	to := q.GetTo()
	if err := events.CheckDestination(to, q.GetCa()); err != nil { // An invalid one may be a URL with a password.
		return nil, err
	}
	c.storable = true
	r := requests.Request{Key: forwardingKey, Summary: fmt.Sprintf("change the forwarding of events from %s to %s", now.To, to)}
	works, redirects := now.To != events.Off && now.Error == "", to != now.To || cmp.Or(q.GetCa(), now.CA) != now.CA
	return c.change(ctx, r, works && redirects, connect.NewResponse(&adminv1.ForwardEventsResponse{To: now.To}))
}
