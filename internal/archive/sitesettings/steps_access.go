package sitesettings

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/monitor/events"
)

// This file has the steps for event forwarding, shares, vCenter and the safeguards.

// unsupported reports whether the node is too old for a setting, and adds a step that says so.
func (p *planner) unsupported(setting string) bool {
	if p.site.Outdated() {
		p.steps = append(p.steps, Step{Setting: setting, Action: Change,
			Err: refusal(redoubt.ErrState, "upgrade the node, or leave out this section", "the node's version of Redoubt cannot report this setting")})
	}
	return p.site.Outdated()
}

func (p *planner) forwarding() {
	if p.want.Forwarding == nil || p.unsupported(settingForwarding) {
		return
	}
	want, has := *p.want.Forwarding, *p.site.Forwarding
	if want.To == "" && !p.Prune {
		return
	}
	text := func(f Forwarding) any {
		if t := f.text(); t.Forward != "" {
			return t
		}
		return nil
	}
	q := &adminv1.ForwardEventsRequest{To: cmp.Or(want.To, events.Off), Ca: want.CA}
	if want.To == has.To { // As with "events forward", the destination keeps its CA.
		want.CA = cmp.Or(want.CA, has.CA)
	}
	s := p.add(settingForwarding, q.To, text(has), text(want), call(p.site.client.ForwardEvents, q))
	s.withSecrets = &adminv1.CheckSettingRequest{Forwarding: q}
}

func shareSetting(q *adminv1.ShareDiskRequest) string {
	if q.GetTest() {
		return "test share of " + q.GetGroup() + "/" + q.GetDisk()
	}
	return "share of " + q.GetGroup() + "/" + q.GetDisk()
}

func (p *planner) shares(ctx context.Context) {
	if p.want.Shares == nil || p.unsupported("shares") {
		return
	}
	c := p.site.client
	entry := func(q *adminv1.ShareDiskRequest) (string, shareText) { return shareSetting(q), shareTextOf(q) }
	has := byName(p.site.Shares, entry)
	for _, setting := range pruned(p.Options, has, byName(p.want.Shares, entry)) {
		t := has[setting]
		q := &adminv1.UnshareDiskRequest{Group: t.Group, Disk: t.Disk, Test: t.Test}
		p.add(setting, "", t, nil, call(c.UnshareDisk, q)).Call = q
	}
	for _, q := range p.want.Shares {
		setting, t := entry(q)
		s := p.add(setting, strings.Join(linesOf(t), "\n"), find(has, setting), t, call(c.ShareDisk, q))
		s.withSecrets = &adminv1.CheckSettingRequest{Share: q}
		_, err := p.retentionOf(ctx, q.Group)
		s.setGroupError(err)
		hasSecret := q.Secret != "" || s.Action != Add && !has[setting].NoChap
		if !hasSecret && !q.NoChap { // The site would generate one, and no one would see it.
			s.Deferred, s.Err = false, refusal(redoubt.ErrInvalid, "add the key secret, and "+referenceHint, "the share has no CHAP secret yet")
		}
		p.check(ctx, s, s.withSecrets)
		if q.Secret != "" {
			p.compareSecrets(ctx, s, s.withSecrets)
		}
	}
}

func (p *planner) vcenter(ctx context.Context) {
	c, want := p.site.client, p.want.VCenter
	if want == nil || p.unsupported(settingVCenter) {
		return
	}
	var from any
	if p.site.VCenter.Address != "" {
		from = p.site.VCenter.text()
	}
	var s *Step
	q := &adminv1.ConnectVCenterRequest{Address: want.Address, User: want.User, Password: want.Password, Fingerprint: want.Fingerprint, Ca: []byte(want.CA),
		AllowMissingPrivileges: want.allowMissingPrivileges}
	switch {
	case want.Address != "":
		s = p.add(settingVCenter, want.User+" at "+want.Address, from, want.text(), call(c.ConnectVCenter, q))
	case p.Prune:
		s = p.add(settingVCenter, "", from, nil, call(c.DisconnectVCenter, &adminv1.DisconnectVCenterRequest{}))
	default:
		return
	}
	switch {
	case p.site.caller.Local && want.Address != "":
		s.Err, s.withSecrets = want.unreadable, &adminv1.CheckSettingRequest{Vcenter: q}
		p.compareSecrets(ctx, s, s.withSecrets)
	case p.site.caller.Local:
	case s.Action != None && p.site.canCheck():
		s.Err = refusal(redoubt.ErrDenied, "run the command as root on a node", "only root on a node may change the connection to vCenter")
	case s.Action == None && want.Address != "":
		s.Warnings = append(s.Warnings, "its password was not compared, because only root on a node may do that")
	}
}

// newApprovers returns those that the site has after the steps.
func (p *planner) newApprovers() []string {
	if !p.statesApprovers() {
		return p.site.Safeguards.Approvers
	}
	return p.want.Safeguards.Approvers
}

// statesApprovers reports whether the wanted settings say who the approvers are. An empty list removes them, so it needs Prune.
func (p *planner) statesApprovers() bool {
	want := p.want.Safeguards.Approvers
	return len(want) > 0 || want != nil && p.Prune
}

func (p *planner) safeguards(ctx context.Context) {
	c, has, want := p.site.client, p.site.Safeguards, p.want.Safeguards
	if want.Delay == nil && !p.statesApprovers() {
		return
	}
	text := func(delay span, approvers []string) map[string]string {
		return map[string]string{"delay": delay.String(), "approvers": cmp.Or(strings.Join(approvers, ","), "none")}
	}
	before, present, approvers := span(or(has.Delay, 0)), storedApprovers(has.Approvers), storedApprovers(p.newApprovers())
	delay := span(or(cmp.Or(want.Delay, has.Delay), 0))
	q := &adminv1.SetSafeguardsRequest{}
	firstApprovers := len(has.Approvers) == 0 && len(approvers) > 0
	if firstApprovers && delay > before { // A longer delay needs no approval yet, so it does not wait for theirs.
		p.add(settingDelay, delay.String(), text(before, nil), text(delay, nil), call(c.SetSafeguards, &adminv1.SetSafeguardsRequest{Delay: duration(want.Delay)}))
		before = delay
	}
	if delay != before {
		q.Delay = duration(want.Delay)
	}
	if !slices.Equal(approvers, present) {
		q.Approvers, q.NoApprovers = approvers, len(approvers) == 0
	}
	to := text(delay, approvers)
	s := p.add(settingSafeguards, fmt.Sprintf("delay %s, approvers %s", delay, to["approvers"]), text(before, present), to, call(c.SetSafeguards, q))
	if !p.site.Outdated() {
		p.check(ctx, s, &adminv1.CheckSettingRequest{Safeguards: q})
	}
}
