package sitesettings

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/secret"
	"github.com/redoubt-dr/redoubt/internal/monitor/alert"
	"github.com/redoubt-dr/redoubt/plan"
	"github.com/redoubt-dr/redoubt/policy"
	"github.com/redoubt-dr/redoubt/timeline"
)

// A Step restores one setting. Setting and Value contain no secrets.
type Step struct {
	Setting, Value string
	Unchanged      bool  // the site has the value already
	Err            error // why it cannot be restored now
	Apply          func(context.Context) (response any, _ error)
}

func call[Q, R any](method func(context.Context, Q) (R, error), q Q) func(context.Context) (any, error) {
	return func(ctx context.Context) (any, error) { return method(ctx, q) }
}

// Steps compares the settings with a site's, and returns the steps in the order in which to apply
// them. A value that cannot be read from the site counts as different.
func (s *Settings) Steps(ctx context.Context, c *admin.Client, id secret.Identity, shorten bool) []Step {
	span := timeline.FormatSpan
	locks, _ := c.GetLockSettings(ctx, &adminv1.GetLockSettingsRequest{})
	alerts, _ := c.ListAlerts(ctx, &adminv1.ListAlertsRequest{})
	steps := append(s.channelSteps(c, id), Step{
		Setting: "alert timing", Value: fmt.Sprintf("hold %s, repeat %s", span(*s.AlertHold), span(*s.AlertRepeat)),
		Unchanged: alerts != nil && alerts.Hold.AsDuration() == *s.AlertHold && alerts.Repeat.AsDuration() == *s.AlertRepeat,
		Apply:     call(c.SetAlertTiming, &adminv1.SetAlertTimingRequest{Hold: durationpb.New(*s.AlertHold), Repeat: durationpb.New(*s.AlertRepeat)}),
	}, Step{
		Setting: "lock settings", Value: fmt.Sprintf("max %s, grace %s, interval %s", span(*s.LockMax), span(*s.LockGrace), span(*s.LockInterval)),
		Unchanged: locks.GetMax().AsDuration() == *s.LockMax && locks.GetGrace().AsDuration() == *s.LockGrace && locks.GetInterval().AsDuration() == *s.LockInterval,
		Apply:     call(c.SetLockSettings, &adminv1.SetLockSettingsRequest{Max: span(*s.LockMax), Grace: span(*s.LockGrace), Interval: span(*s.LockInterval)}),
	})
	for _, host := range slices.Sorted(maps.Keys(s.Labels)) {
		steps = append(steps, Step{Setting: "labels of " + host, Value: s.Labels[host].String(),
			Apply: call(c.LabelHost, &adminv1.LabelHostRequest{Name: host, Set: s.Labels[host], Shorten: shorten})})
	}
	for _, text := range s.Policies {
		p, err := policy.Parse(text)
		name := cmp.Or(p, &policy.Policy{}).Name
		now, _ := c.GetPolicy(ctx, &adminv1.GetPolicyRequest{Name: name})
		steps = append(steps, Step{Setting: "policy " + name, Value: string(text), Unchanged: bytes.Equal(now.GetText(), text), Err: err,
			Apply: call(c.PutPolicy, &adminv1.PutPolicyRequest{Text: text, Shorten: shorten})})
	}
	for _, text := range s.Plans {
		p, _ := plan.Read(text) // PutPlan validates it.
		now, _ := c.GetPlan(ctx, &adminv1.GetPlanRequest{Name: p.Name})
		steps = append(steps, Step{Setting: "plan " + p.Name, Value: string(text), Unchanged: bytes.Equal(now.GetPlan().GetText(), text),
			Apply: call(c.PutPlan, &adminv1.PutPlanRequest{Text: text, Force: true})}) // Its groups and hosts may come later.
	}
	for _, group := range slices.Sorted(maps.Keys(s.Retention)) {
		now, err := retentionOf(ctx, c, group)
		from, _ := timeline.ParsePolicy(now.GetPolicy())
		to, _ := timeline.ParsePolicy(s.Retention[group]) // SetRetention validates it.
		if err == nil && !shorten && policy.Shortens(from, to) {
			err = errors.New("it keeps fewer points than the group does now; to apply it, add --shorten")
		}
		steps = append(steps, Step{Setting: "retention of " + group, Value: s.Retention[group], Unchanged: now.GetChosen() && now.Policy == s.Retention[group], Err: err,
			Apply: call(c.SetRetention, &adminv1.SetRetentionRequest{Group: group, Policy: s.Retention[group]})})
	}
	for _, group := range slices.Sorted(maps.Keys(s.Locks)) {
		now, err := retentionOf(ctx, c, group)
		steps = append(steps, Step{Setting: "lock of " + group, Value: span(s.Locks[group]), Unchanged: now.GetLock().GetPeriod().AsDuration() >= s.Locks[group], Err: err,
			Apply: call(c.LockRetention, &adminv1.LockRetentionRequest{Group: group, Period: span(s.Locks[group])})})
	}
	return steps
}

func retentionOf(ctx context.Context, c *admin.Client, group string) (*adminv1.GetRetentionResponse, error) {
	r, err := c.GetRetention(ctx, &adminv1.GetRetentionRequest{Group: group})
	if errors.Is(err, redoubt.ErrNotFound) {
		err = errors.New("the group does not exist yet; protect it, and repeat this command")
	}
	return r, err
}

// channelSteps never reports a channel as unchanged, because the site does not show its secrets.
func (s *Settings) channelSteps(c *admin.Client, id secret.Identity) (steps []Step) {
	if s.Channels.Count == 0 {
		return nil
	}
	key, err := id.Unwrap(s.Channels.Key)
	if err != nil {
		return []Step{{Setting: "alert channels", Err: fmt.Errorf("they need the recovery key with the fingerprint %s; give it with --key", s.Channels.Recovery)}}
	}
	var channels []*adminv1.PutAlertChannelRequest
	if plain, err := key.Open(s.Channels.Sealed, sealLabel); err != nil || json.Unmarshal(plain, &channels) != nil {
		return []Step{{Setting: "alert channels", Err: redoubt.ErrCorrupt}}
	}
	for _, q := range channels {
		shown, err := alert.Describe(q)
		steps = append(steps, Step{Setting: "alert channel " + q.GetName(), Value: fmt.Sprintf("%s %s, level %s, hosts %s", shown.Kind, shown.Destination, shown.Level, shown.Hosts),
			Err: err, Apply: call(c.PutAlertChannel, q)})
	}
	return steps
}

// Manual lists what an operator must set up again.
func (s *Settings) Manual() []string {
	return []string{
		fmt.Sprintf("the delay of deletions (%s) and the approvers (%s); see redoubt safeguards set",
			timeline.FormatSpan(s.Safeguards.Delay), cmp.Or(strings.Join(s.Safeguards.Approvers, ", "), "none")),
		"certificates, scripts, configuration files, and the labels and settings of groups",
		"pins, holds, bandwidth limits, VM mappings, event forwarding and the connection to vCenter",
	}
}
