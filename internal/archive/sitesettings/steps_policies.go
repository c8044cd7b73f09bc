package sitesettings

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/site/config"
	"github.com/redoubt-dr/redoubt/policy"
	"github.com/redoubt-dr/redoubt/policy/store"
)

// This file has the steps for the labels of hosts, policies and plans.

// checkPolicyEdit refuses a step that would shorten a group's retention, after the steps before it.
func (p *planner) checkPolicyEdit(ctx context.Context, s *Step, e *adminv1.PolicyEdit) {
	if p.Shorten || s.Err != nil {
		return
	}
	if edits := append(slices.Clip(p.policyEdits), e); p.check(ctx, s, &adminv1.CheckSettingRequest{Policies: edits}) {
		p.policyEdits = edits
	} else if errors.Is(s.Err, redoubt.ErrState) {
		s.Err = &redoubt.Error{Op: "apply the setting", Err: s.Err, Hint: "to accept that recovery points are deleted sooner, add --shorten"}
	}
}

// edited returns the values that result from setting some, and the keys to remove.
func (p *planner) edited(has, want map[string]string) (after map[string]string, remove []string) {
	after = map[string]string{}
	maps.Copy(after, has)
	maps.Copy(after, want)
	for _, key := range sortedKeys(has) {
		if _, wanted := want[key]; !wanted && p.Prune {
			remove = append(remove, key)
			delete(after, key)
		}
	}
	return after, remove
}

func (p *planner) labels(ctx context.Context) {
	if p.want.Labels == nil {
		return
	}
	c := p.site.client
	hosts, err := c.ListHosts(ctx, &adminv1.ListHostsRequest{})
	stored := map[string]string{} // the name in a host's certificate, by that name and by its alias
	for _, h := range hosts.GetHosts() {
		if h.Role == string(pki.RoleSource) {
			stored[h.Name], stored[cmp.Or(h.Alias, h.Name)] = cmp.Or(stored[h.Name], h.Name), h.Name
		}
	}
	add := func(host, name string, want policy.Labels) *Step {
		has := p.site.Labels[name]
		after, remove := p.edited(has, want)
		q := &adminv1.LabelHostRequest{Name: host, Set: want, Remove: remove, Shorten: p.Shorten}
		s := p.add(settingLabels+host, want.String(), has, after, call(c.LabelHost, q))
		s.Call, s.Err = q, cmp.Or(err, config.CheckLabels("labels", after))
		p.checkPolicyEdit(ctx, s, &adminv1.PolicyEdit{Label: &adminv1.LabelHostRequest{Name: name, Set: want, Remove: remove}})
		return s
	}
	listed := map[string]string{}
	for _, host := range sortedKeys(p.want.Labels) {
		name := cmp.Or(stored[host], host)
		s := add(host, name, p.want.Labels[host])
		if other, twice := listed[name]; twice {
			s.Err = refusal(redoubt.ErrInvalid, "list the host once", "%s is another name of the host %s", host, other)
		}
		if listed[name] = host; err == nil && stored[host] == "" {
			s.Warnings = append(s.Warnings, "the site has no host of this name yet; the labels apply once it joins")
		}
	}
	for _, name := range pruned(p.Options, p.site.Labels, listed) {
		if len(p.site.Labels[name]) > 0 {
			add(name, name, nil).Action = Remove
		}
	}
}

// namedTree reads a policy or plan. One that cannot be read counts as different.
func namedTree(text []byte) (string, config.Tree) {
	t, _ := treeOf(text)
	return nameOf(t), t
}

// tooMany returns an error if a step adds one more than the site can have.
func tooMany(s *Step, count *int, limit int, what string) error {
	if s.Action == Add {
		if *count++; *count > limit {
			return refusal(redoubt.ErrState, "remove some first", "a site can have at most %d %s", limit, what)
		}
	}
	return nil
}

func (p *planner) policies(ctx context.Context) {
	c, has := p.site.client, byName(p.site.Policies, namedTree)
	priority := func(text []byte) int {
		parsed, _ := policy.Parse(text)
		return cmp.Or(parsed, &policy.Policy{}).Priority
	}
	count := len(has)
	// In this order, no group passes through the settings of a weaker policy.
	for _, text := range slices.SortedStableFunc(slices.Values(p.want.Policies), func(a, b []byte) int { return cmp.Compare(priority(b), priority(a)) }) {
		name, t := namedTree(text)
		q := &adminv1.PutPolicyRequest{Text: text, Shorten: p.Shorten}
		s := p.add(settingPolicy+name, string(text), find(has, name), t, call(c.PutPolicy, q))
		_, err := policy.Parse(text)
		s.Call, s.Err = q, cmp.Or(err, tooMany(s, &count, store.MaxPolicies, "policies"))
		p.checkPolicyEdit(ctx, s, &adminv1.PolicyEdit{Put: q})
	}
	unwanted := pruned(p.Options, has, byName(p.want.Policies, namedTree))
	for _, text := range slices.Backward(p.site.Policies) {
		if name, t := namedTree(text); slices.Contains(unwanted, name) {
			q := &adminv1.DeletePolicyRequest{Name: name, Shorten: p.Shorten}
			s := p.add(settingPolicy+name, "", t, nil, call(c.DeletePolicy, q))
			s.Call = q
			p.checkPolicyEdit(ctx, s, &adminv1.PolicyEdit{Delete: q})
		}
	}
}

func (p *planner) plans(ctx context.Context) {
	c, has := p.site.client, byName(p.site.Plans, namedTree)
	count := len(has)
	for _, name := range pruned(p.Options, has, byName(p.want.Plans, namedTree)) {
		q := &adminv1.DeletePlanRequest{Name: name}
		s := p.add(settingPlan+name, "", has[name], nil, call(c.DeletePlan, q))
		s.Call = q
		r, err := c.GetPlan(ctx, &adminv1.GetPlanRequest{Name: name})
		s.Err, count = err, count-1
		for _, run := range r.GetPlan().GetRuns() {
			if !run.Over {
				s.Err = refusal(redoubt.ErrState, "end the run with redoubt plan cancel or redoubt plan cleanup", "its run %s is not over", run.Id)
			}
		}
	}
	for _, text := range p.want.Plans {
		name, t := namedTree(text)
		s := p.add(settingPlan+name, string(text), find(has, name), t, call(c.PutPlan, &adminv1.PutPlanRequest{Text: text, Force: true})) // Its groups and hosts may come later.
		s.Err = tooMany(s, &count, catalog.MaxRecoveryPlans, "plans")
		if s.Action != None {
			r, _ := c.ValidatePlan(ctx, &adminv1.ValidatePlanRequest{Text: text}) // It only adds warnings.
			for _, fault := range r.GetFaults() {
				s.Warnings = append(s.Warnings, fmt.Sprintf("it cannot run yet: %s: %s", fault.Key, fault.Message))
			}
		}
	}
}
