package sitesettings

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/site/config"
	"github.com/redoubt-dr/redoubt/plan"
	"github.com/redoubt-dr/redoubt/policy"
	"github.com/redoubt-dr/redoubt/policy/store"
)

// This file has the steps for the labels of hosts, policies and plans.

// A policyBatch makes the changes of labels and policies in one call, so that the site judges only
// their result, and no group passes through the states in between.
type policyBatch struct {
	client   *admin.Client
	request  adminv1.EditPoliciesRequest
	lastStep int // the index of the last step that has an edit

	sent     bool
	response *adminv1.EditPoliciesResponse
	err      error
}

// send makes the call when the first of its steps is applied.
func (b *policyBatch) send(ctx context.Context) (any, error) {
	if !b.sent {
		b.sent = true
		b.response, b.err = b.client.EditPolicies(ctx, &b.request)
	}
	return b.response, b.err
}

// addToBatch adds the edit of the newest step, if that changes something.
func (p *planner) addToBatch(s *Step, e *adminv1.PolicyEdit) {
	b := p.batch
	s.Apply = func(ctx context.Context) (any, error) {
		_, err := b.send(ctx)
		return nil, err
	}
	if s.Action != None && s.Err == nil {
		b.request.Edits, b.lastStep = append(b.request.Edits, e), len(p.steps)-1
	}
}

// labelsAndPolicies adds their steps. The last one that changes something reports the effects of all.
func (p *planner) labelsAndPolicies(ctx context.Context) {
	b := &policyBatch{client: p.site.client}
	p.batch, b.request.Shorten = b, p.Shorten
	p.labels(ctx)
	p.policies()
	if len(b.request.Edits) == 0 {
		return
	}
	last := &p.steps[b.lastStep]
	last.Apply, last.Call = b.send, &b.request
	if p.Shorten {
		return
	}
	p.check(ctx, last, &adminv1.CheckSettingRequest{Policies: b.request.Edits})
	if errors.Is(last.Err, redoubt.ErrState) {
		last.Err = &redoubt.Error{Op: "apply the setting", Err: last.Err, Hint: "to accept that recovery points are deleted sooner, add --shorten"}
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
	listed := map[string]string{}
	add := func(host, name string, want policy.Labels) *Step {
		has := p.site.Labels[name]
		after, remove := p.edited(has, want)
		s := p.add(settingLabels+host, want.String(), has, after, nil)
		s.Err = cmp.Or(err, config.CheckLabels("labels", after))
		if other, twice := listed[name]; twice {
			s.Err = refusal(redoubt.ErrInvalid, "list the host once", "%s is another name of the host %s", host, other)
		}
		p.addToBatch(s, &adminv1.PolicyEdit{Label: &adminv1.LabelHostRequest{Name: name, Set: want, Remove: remove}})
		return s
	}
	for _, host := range sortedKeys(p.want.Labels) {
		name := cmp.Or(stored[host], host)
		s := add(host, name, p.want.Labels[host])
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

func (p *planner) policies() {
	has := byName(p.site.Policies, namedTree)
	count := len(has)
	for _, name := range pruned(p.Options, has, byName(p.want.Policies, namedTree)) {
		s := p.add(settingPolicy+name, "", has[name], nil, nil)
		p.addToBatch(s, &adminv1.PolicyEdit{Delete: &adminv1.DeletePolicyRequest{Name: name}})
		count--
	}
	for _, text := range p.want.Policies {
		name, t := namedTree(text)
		s := p.add(settingPolicy+name, string(text), find(has, name), t, nil)
		_, err := policy.Parse(text)
		s.Err = cmp.Or(err, tooMany(s, &count, store.MaxPolicies, "policies"))
		p.addToBatch(s, &adminv1.PolicyEdit{Put: &adminv1.PutPolicyRequest{Text: text}})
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
		visible := text
		if !p.site.canCheck() { // The site has hidden the arguments in its plans.
			visible = plan.HideArguments(text)
		}
		name, t := namedTree(visible)
		s := p.add(settingPlan+name, string(text), find(has, name), t, call(c.PutPlan, &adminv1.PutPlanRequest{Text: text, Force: true})) // Its groups and hosts may come later.
		s.Err = tooMany(s, &count, catalog.MaxRecoveryPlans, "plans")
		if !bytes.Equal(visible, text) {
			s.Warnings = append(s.Warnings, "the arguments of its scripts were not compared, because only an operator may see them")
		}
		if s.Action != None {
			r, _ := c.ValidatePlan(ctx, &adminv1.ValidatePlanRequest{Text: text}) // It only adds warnings.
			for _, fault := range r.GetFaults() {
				s.Warnings = append(s.Warnings, fmt.Sprintf("it cannot run yet: %s: %s", fault.Key, fault.Message))
			}
		}
	}
}
