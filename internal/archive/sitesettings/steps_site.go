package sitesettings

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/admin/v1/adminv1connect"
	"github.com/redoubt-dr/redoubt/internal/archive"
	"github.com/redoubt-dr/redoubt/internal/monitor/alert"
	"github.com/redoubt-dr/redoubt/internal/site/config"
	"github.com/redoubt-dr/redoubt/link"
)

// This file has the steps for the archive, alerts, lock settings and bandwidth limits.

func refusal(is error, hint, format string, v ...any) error {
	return &redoubt.Error{Op: "apply the setting", Err: redoubt.NewRemoteError(fmt.Sprintf(format, v...), is), Hint: hint}
}

func duration(d *time.Duration) *durationpb.Duration {
	if d == nil {
		return nil
	}
	return durationpb.New(*d)
}

func (p *planner) archive(ctx context.Context) {
	c, has := p.site.client, p.site.Archive
	var from any
	if has.URL != "" {
		from = has.text()
	}
	if p.want.Archive == nil {
		return
	}
	want := *p.want.Archive
	abandoned := []string{"this ends the maintenance of the archive in " + has.URL + ": locks are not extended, and expired data is not deleted"}
	if want.URL == "" {
		if p.Prune && has.URL != "" {
			q := &adminv1.RemoveArchiveRequest{}
			s := p.add(settingArchive, "", from, nil, call(c.RemoveArchive, q))
			s.Call, s.Warnings = q, abandoned
		}
		return
	}
	// The request has only what was given, so that it stays the same while it waits for approval.
	keys := want.Credentials
	q := &adminv1.SetArchiveRequest{Url: want.URL, Region: want.Region, Ca: want.CA, Addressing: want.Addressing, StorageClass: want.StorageClass,
		MaxKeep: duration(want.MaxKeep), VerifyEvery: duration(want.VerifyEvery), Rate: want.Rate,
		AccessKey: keys.AccessKey, SecretKey: keys.SecretKey, SessionToken: keys.SessionToken, KeepCredentials: keys.AccessKey == "" && !archive.IsFolder(want.URL)}
	// What is omitted keeps its value, as with "archive setup".
	want.MaxKeep, want.VerifyEvery, want.Rate = cmp.Or(want.MaxKeep, has.MaxKeep), cmp.Or(want.VerifyEvery, has.VerifyEvery), cmp.Or(want.Rate, has.Rate)
	if want.URL == has.URL {
		want.Region, want.Addressing, want.StorageClass = cmp.Or(want.Region, has.Region), cmp.Or(want.Addressing, has.Addressing), cmp.Or(want.StorageClass, has.StorageClass)
		want.CA = []byte(cmp.Or(string(want.CA), string(has.CA)))
	}
	s := p.add(settingArchive, "", from, want.text(), call(c.SetArchive, q))
	s.Value, s.Call, s.withSecrets = strings.Join(s.Diff, "\n"), q, &adminv1.CheckSettingRequest{Archive: q}
	if has.URL != "" && has.URL != want.URL {
		s.Foreseen = abandoned
	}
	if check := s.withSecrets; !q.KeepCredentials {
		p.check(ctx, s, check)
		if keys.AccessKey != "" {
			p.compareSecrets(ctx, s, check)
		}
	}
}

func (p *planner) channels(ctx context.Context) {
	c := p.site.client
	hide := func(string) *config.Tree { return plainText(alert.Hidden) }
	entry := func(q *adminv1.PutAlertChannelRequest) (string, channelText) {
		return q.GetName(), channelTextOf(q, hide)
	}
	has := byName(p.site.OpenChannels, entry)
	unwanted, count := pruned(p.Options, has, byName(p.want.OpenChannels, entry)), len(has)
	var successors []string
	removeOne := func() {
		q := &adminv1.DeleteAlertChannelRequest{Name: unwanted[0]}
		s := p.add(settingChannel+q.Name, "", has[q.Name], nil, call(c.DeleteAlertChannel, q))
		s.Needs = successors
		addsChannel := slices.ContainsFunc(p.want.OpenChannels, func(w *adminv1.PutAlertChannelRequest) bool { return find(has, w.Name) == nil })
		if !addsChannel { // Otherwise the preview could wrongly say that no one is alerted any more.
			s.Call = q
		}
		unwanted, count = unwanted[1:], count-1
	}
	for _, q := range p.want.OpenChannels {
		redacted, err := alert.Redact(q)
		if _, exists := has[q.Name]; !exists {
			// Channels are removed as late as possible, so that the site can always send alerts.
			if count++; count > alert.MaxChannels && len(unwanted) > 0 {
				removeOne()
			} else if count > alert.MaxChannels {
				err = refusal(redoubt.ErrInvalid, "remove one with redoubt alert remove", "a site can have at most %d alert channels", alert.MaxChannels)
			}
		}
		successors = append(successors, settingChannel+q.Name)
		shown, _ := alert.Describe(q)
		s := p.add(settingChannel+q.Name, fmt.Sprintf("%s %s, level %s, hosts %s", shown.Kind, shown.Destination, shown.Level, shown.Hosts),
			find(has, q.Name), channelTextOf(redacted, hide), call(c.PutAlertChannel, q))
		s.Err, s.withSecrets = err, &adminv1.CheckSettingRequest{Channel: q}
		if q.Script == "" {
			p.compareSecrets(ctx, s, s.withSecrets)
		}
		if s.Action != None && redacted.Key != "" && q.Key == "" && has[q.Name].Key == nil {
			s.Warnings = append(s.Warnings, "it gets a signing key that is never shown; if the receiver checks signatures, set the channel's key")
		}
	}
	for len(unwanted) > 0 {
		removeOne()
	}
}

func (p *planner) timing() {
	want, has := p.want, p.site
	if want.AlertHold == nil && want.AlertRepeat == nil {
		return
	}
	to := alertsText{Hold: (*span)(cmp.Or(want.AlertHold, has.AlertHold)), Repeat: (*span)(cmp.Or(want.AlertRepeat, has.AlertRepeat))}
	p.add(settingTiming, fmt.Sprintf("hold %s, repeat %s", to.Hold, to.Repeat), has.timingText(), to,
		call(has.client.SetAlertTiming, &adminv1.SetAlertTimingRequest{Hold: duration(want.AlertHold), Repeat: duration(want.AlertRepeat)}))
}

// newLockSettings returns those that the site has after the steps.
func (p *planner) newLockSettings() locksText {
	want, has := p.want.locksText(), p.site.locksText()
	return locksText{cmp.Or(want.Max, has.Max), cmp.Or(want.Grace, has.Grace), cmp.Or(want.Interval, has.Interval)}
}

func (p *planner) lockSettings() {
	if p.want.locksText() == (locksText{}) {
		return
	}
	to := p.newLockSettings()
	s := p.add(settingLocks, fmt.Sprintf("max %s, grace %s, interval %s", to.Max, to.Grace, to.Interval), p.site.locksText(), to,
		call(p.site.client.SetLockSettings, &adminv1.SetLockSettingsRequest{Max: fmt.Sprint(to.Max), Grace: fmt.Sprint(to.Grace), Interval: fmt.Sprint(to.Interval)}))
	if s.Action != None && p.site.canCheck() { // This is the only call that an operator may not make.
		s.Err = admin.Authorise(p.site.caller, adminv1connect.AdminServiceSetLockSettingsProcedure, false)
	}
}

func (p *planner) links() {
	c := p.site.client
	entry := func(l link.Limit) (string, linkText) {
		if len(l.Labels) == 0 {
			l.Labels = nil
		}
		return l.Name, linkText{l.Name, l.Schedule, l.Labels}
	}
	now, want := byName(p.site.Links, entry), byName(p.want.Links, entry)
	if now == nil {
		now = map[string]linkText{}
	}
	for _, name := range pruned(p.Options, now, want) { // They go first, because no two limits may select the same hosts.
		p.add(settingLink+name, "", now[name], nil, call(c.DeleteLink, &adminv1.DeleteLinkRequest{Name: name}))
		delete(now, name)
	}
	for _, l := range p.want.Links {
		s := p.add(settingLink+l.Name, l.Schedule, find(now, l.Name), want[l.Name], call(c.SetLink, &adminv1.SetLinkRequest{Name: l.Name, Limit: l.Schedule, Labels: l.Labels}))
		for name, other := range now {
			if name != l.Name && maps.Equal(other.Labels, l.Labels) {
				s.Err = refusal(redoubt.ErrExists, "give one of them other labels, or remove one", "the bandwidth limit %s already selects the same hosts", name)
			}
		}
		if s.Err == nil {
			now[l.Name] = want[l.Name]
		}
	}
}
