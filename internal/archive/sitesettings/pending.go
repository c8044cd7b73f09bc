package sitesettings

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/site/calls"
	"github.com/redoubt-dr/redoubt/timeline"
)

// GuardedMethods are the calls that change a setting of a site file, and may wait in a request.
// AcceptPolicy is not among them, because the daemon cancels its requests when the policies change back.
var GuardedMethods = []string{"SetRetention", "UnlockRetention", "SetLockSettings", "SetAlertTiming", "SetSafeguards", "PutAlertChannel", "DeleteAlertChannel",
	"SetArchive", "RemoveArchive", "ForwardEvents", "ShareDisk", "ConnectVCenter", "DisconnectVCenter"}

// A verdict says how a pending request relates to a file.
type verdict int

const (
	compatible  verdict = iota // the file says nothing about it, or asks for more
	fulfils                    // it makes the whole change that the file asks of its setting
	contradicts                // it would give a setting another value than the file does
)

// Steps returns the steps of the file's settings, after those that cancel the pending requests which
// contradict the file. These come first, so that no other failure leaves such a request to run.
func (f *File) Steps(ctx context.Context, site *Site, o Options) []Step {
	p := &planner{Options: o, want: &f.Settings, site: site, steps: f.Settings.Steps(ctx, site, o)}
	var cancellations []Step
	for _, pending := range site.pending {
		r := pending.GetRequest()
		setting, v, err := p.judge(ctx, pending)
		voided := setting == settingSafeguards && p.step(settingDelay) != nil // Any change of the safeguards ends their request.
		runs := !r.GetRepeat() && !voided
		if s := p.step(setting); v == fulfils && runs && s != nil {
			s.Waiting = r
		}
		if v == contradicts || err != nil {
			cancellations = append(cancellations, Step{Setting: "request " + r.Id, Value: r.Summary, Action: Cancel, Contradicts: setting, Err: err,
				Diff:  []string{fmt.Sprintf("- %s, as %s asked", r.Summary, r.By)},
				Apply: call(site.client.CancelRequest, &adminv1.CancelRequestRequest{Id: r.Id, Reason: "it contradicts the site file"})})
		}
	}
	return append(cancellations, p.steps...)
}

// step returns the step of a setting, or nil.
func (p *planner) step(setting string) *Step {
	if i := slices.IndexFunc(p.steps, func(s Step) bool { return s.Setting == setting }); i >= 0 {
		return &p.steps[i]
	}
	return nil
}

// judge returns the setting that a pending request would change, and what the file says to that.
func (p *planner) judge(ctx context.Context, pending *adminv1.PendingSetting) (setting string, _ verdict, err error) {
	message, known := calls.NewRequest(pending.GetRequest().GetMethod())
	if !known {
		return "", compatible, nil
	}
	if err := proto.Unmarshal(pending.Call, message); err != nil {
		return "", compatible, err
	}
	want, has := p.want, p.site
	var listed, sectionStated bool // for a call with secrets
	switch q := message.(type) {
	case *adminv1.SetRetentionRequest:
		return settingRetention + q.Group, p.judgeRetention(q), nil
	case *adminv1.UnlockRetentionRequest:
		if want.Locks[q.Group] == 0 {
			return "", compatible, nil
		}
		now, err := p.retentionOf(ctx, q.Group)
		if want.Locks[q.Group] <= now.GetLock().GetFirmPeriod().AsDuration() { // That part stays.
			return "", compatible, nil
		}
		return settingLock + q.Group, contradicts, err
	case *adminv1.SetLockSettingsRequest:
		return settingLocks, together(judgeValue(parseSpan(q.Max), want.LockMax, has.LockMax), judgeValue(parseSpan(q.Grace), want.LockGrace, has.LockGrace),
			judgeValue(parseSpan(q.Interval), want.LockInterval, has.LockInterval)), nil
	case *adminv1.SetAlertTimingRequest:
		return settingTiming, together(judgeValue(durationOf(q.Hold), want.AlertHold, has.AlertHold), judgeValue(durationOf(q.Repeat), want.AlertRepeat, has.AlertRepeat)), nil
	case *adminv1.SetSafeguardsRequest:
		return settingSafeguards, together(judgeValue(durationOf(q.Delay), want.Safeguards.Delay, has.Safeguards.Delay), p.judgeApprovers(q)), nil
	case *adminv1.DeleteAlertChannelRequest:
		return settingChannel + q.Name, judgeRemoval(p.listsChannel(q.Name)), nil
	case *adminv1.RemoveArchiveRequest:
		return settingArchive, judgeRemoval(or(want.Archive, Archive{}).URL != ""), nil
	case *adminv1.DisconnectVCenterRequest:
		return settingVCenter, judgeRemoval(or(want.VCenter, VCenter{}).Address != ""), nil
	case *adminv1.PutAlertChannelRequest:
		setting, listed, sectionStated = settingChannel+q.Name, p.listsChannel(q.Name), want.OpenChannels != nil
	case *adminv1.SetArchiveRequest:
		setting, listed, sectionStated = settingArchive, or(want.Archive, Archive{}).URL != "", want.Archive != nil
	case *adminv1.ConnectVCenterRequest:
		setting, listed, sectionStated = settingVCenter, or(want.VCenter, VCenter{}).Address != "", want.VCenter != nil
	case *adminv1.ForwardEventsRequest:
		setting, listed = settingForwarding, p.step(settingForwarding) != nil
	case *adminv1.ShareDiskRequest:
		setting, sectionStated = shareSetting(q), want.Shares != nil
		listed = slices.ContainsFunc(want.Shares, func(w *adminv1.ShareDiskRequest) bool { return shareSetting(w) == setting })
	}
	switch {
	case listed:
		v, err := p.judgeSecretCall(ctx, p.step(setting), pending.Request.Id)
		return setting, v, err
	case sectionStated && p.Prune:
		return setting, contradicts, nil
	}
	return setting, compatible, nil
}

func (p *planner) listsChannel(name string) bool {
	return slices.ContainsFunc(p.want.OpenChannels, func(q *adminv1.PutAlertChannelRequest) bool { return q.Name == name })
}

func judgeRemoval(listed bool) verdict {
	if listed {
		return contradicts
	}
	return fulfils
}

// judgeSecretCall has the node compare a request with the call of a step, because only the node knows
// the request's secrets. A caller who may not compare those leaves the request alone.
func (p *planner) judgeSecretCall(ctx context.Context, s *Step, request string) (verdict, error) {
	mayCompare := s != nil && s.withSecrets != nil && p.site.canCheck()
	switch {
	case !mayCompare || s.Err != nil:
		return compatible, nil
	case s.Action == None:
		return contradicts, nil
	}
	q := proto.CloneOf(s.withSecrets)
	q.Pending = request
	r, err := p.site.client.CheckSetting(ctx, q)
	if err != nil || r.SecretsDiffer {
		return contradicts, err
	}
	return fulfils, nil
}

func (p *planner) judgeRetention(q *adminv1.SetRetentionRequest) verdict {
	text, stated := p.want.Retention[q.Group]
	if !stated {
		return compatible
	}
	wanted, _ := timeline.ParsePolicy(text) // Parse has checked it, and the node the request's.
	asked, _ := timeline.ParsePolicy(q.Policy)
	if asked.Equal(wanted) {
		return fulfils
	}
	return contradicts
}

func (p *planner) judgeApprovers(q *adminv1.SetSafeguardsRequest) verdict {
	list := func(people []string) *string { return new(fmt.Sprintf("%q", storedApprovers(people))) }
	var asked, wanted *string
	if q.NoApprovers || len(q.Approvers) > 0 {
		asked = list(q.Approvers)
	}
	if p.statesApprovers() {
		wanted = list(p.want.Safeguards.Approvers)
	}
	return judgeValue(asked, wanted, list(p.site.Safeguards.Approvers))
}

// judgeValue judges one of several values of a setting. asked is nil if the request leaves it alone,
// and wanted is nil if the file does.
func judgeValue[T comparable](asked, wanted, has *T) verdict {
	switch after := cmp.Or(asked, has); {
	case wanted == nil || after != nil && *after == *wanted:
		return fulfils
	case asked == nil:
		return compatible
	}
	return contradicts
}

// together returns the verdict on a setting from those on its values.
func together(values ...verdict) verdict {
	if slices.Contains(values, contradicts) {
		return contradicts
	}
	return slices.Min(values)
}

func durationOf(d *durationpb.Duration) *time.Duration {
	if d == nil {
		return nil
	}
	return new(d.AsDuration())
}

// parseSpan returns nil for an empty text, and for one that the request will fail on.
func parseSpan(text string) *time.Duration {
	d, err := timeline.ParseSpan(text)
	if text == "" || err != nil {
		return nil
	}
	return &d
}
