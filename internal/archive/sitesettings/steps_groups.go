package sitesettings

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/policy"
	"github.com/redoubt-dr/redoubt/timeline"
)

// This file has the steps for VM mappings, and for the retention and locks of groups.

// setGroupError gives a step the error of a call about its group.
func (s *Step) setGroupError(err error) {
	if s.Err, s.Deferred = err, errors.Is(err, redoubt.ErrNotFound); s.Deferred {
		s.Err = errors.New("the group does not exist yet; protect it, and repeat this command")
	}
}

func (p *planner) retentionOf(ctx context.Context, group string) (*adminv1.GetRetentionResponse, error) {
	return p.site.client.GetRetention(ctx, &adminv1.GetRetentionRequest{Group: group})
}

func (p *planner) mappings(ctx context.Context) {
	add := func(setting, group string, has, want map[string]string) *Step {
		after, remove := p.edited(has, want)
		q := &adminv1.MapMachinesRequest{Group: group, Set: map[string]string{}, Unset: remove}
		for key, value := range want {
			if has[key] != value { // Some keys can be set only on a node.
				q.Set[key] = value
			}
		}
		s := p.add(setting, policy.Labels(want).String(), has, after, call(p.site.client.MapMachines, q))
		if group != "" && len(q.Set) > 0 {
			_, err := p.retentionOf(ctx, group)
			s.setGroupError(err)
		}
		if edits := append(slices.Clip(p.mappingEdits), q); p.check(ctx, s, &adminv1.CheckSettingRequest{Mappings: edits}) {
			p.mappingEdits = edits
		}
		return s
	}
	// The rules of single VMs go first, because they may resolve conflicts of the rules for all.
	for _, group := range sortedKeys(p.want.GroupMappings) {
		add(settingGroupMapping+group, group, p.site.GroupMappings[group], p.want.GroupMappings[group])
	}
	if p.want.Mapping != nil {
		add(settingMapping, "", p.site.Mapping, p.want.Mapping)
	}
	for _, group := range pruned(p.Options, p.site.GroupMappings, p.want.GroupMappings) {
		add(settingGroupMapping+group, group, p.site.GroupMappings[group], nil).Action = Remove
	}
}

func (p *planner) retention(ctx context.Context) {
	for _, group := range sortedKeys(p.want.Retention) {
		want := p.want.Retention[group]
		now, err := p.retentionOf(ctx, group)
		var has any
		if now.GetChosen() {
			has = groupText{Retention: &now.Policy}
		}
		q := &adminv1.SetRetentionRequest{Group: group, Policy: want}
		s := p.add(settingRetention+group, want, has, groupText{Retention: &want}, func(ctx context.Context) (any, error) {
			if p.Shorten {
				ctx = admin.Accepting(ctx, admin.KindIrreversible)
			}
			return p.site.client.SetRetention(ctx, q)
		})
		s.Call, s.Accepted = q, p.Shorten
		from, _ := timeline.ParsePolicy(now.GetPolicy())
		to, _ := timeline.ParsePolicy(want) // SetRetention validates it.
		if s.setGroupError(err); err == nil && !p.Shorten && policy.Shortens(from, to) {
			s.Err = refusal(redoubt.ErrState, "to apply it, add --shorten", "it keeps fewer points than the group does now")
		}
	}
	p.cannotPrune(settingRetention, pruned(p.Options, p.site.Retention, p.want.Retention), "the group keeps its own retention, because it cannot return to the default")
}

func (p *planner) locks(ctx context.Context) {
	c, limits := p.site.client, p.newLockSettings()
	sameLimits := len(diff(p.site.locksText(), limits)) == 0
	for _, group := range sortedKeys(p.want.Locks) {
		want := span(p.want.Locks[group])
		now, err := p.retentionOf(ctx, group)
		period := span(now.GetLock().GetPeriod().AsDuration())
		var has any
		if period > 0 {
			has = groupText{Lock: &period}
		}
		q := &adminv1.LockRetentionRequest{Group: group, Period: want.String()}
		s := p.add(settingLock+group, want.String(), has, groupText{Lock: new(max(want, period))}, call(c.LockRetention, q))
		s.setGroupError(err)
		s.Call, s.Needs = q, []string{settingLocks} // Otherwise it would get the old grace period.
		switch {
		case period > want:
			s.Warnings = append(s.Warnings, fmt.Sprintf("the group stays locked for %s, because a lock can only grow", period))
		case s.Action == None:
		case want > or(limits.Max, want) || want < or(limits.Interval, want):
			s.Deferred, s.Err = false, refusal(redoubt.ErrInvalid, "choose another period, or change the lock settings", "the site allows locks from %s to %s", limits.Interval, limits.Max)
		case err == nil && sameLimits && p.site.canCheck():
			_, s.Err = c.LockRetention(ctx, &adminv1.LockRetentionRequest{Group: group, Period: want.String(), DryRun: true})
		}
	}
	p.cannotPrune(settingLock, pruned(p.Options, p.site.Locks, p.want.Locks), "the group keeps its lock, which only redoubt retention unlock can withdraw")
}

func (p *planner) cannotPrune(setting string, groups []string, why string) {
	for _, group := range groups {
		p.add(setting+group, "", nil, nil, nil).Warnings = []string{why}
	}
}
