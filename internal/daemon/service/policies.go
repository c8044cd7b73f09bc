package service

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/install/enrol"
	"github.com/redoubt-dr/redoubt/internal/site/calls"
	"github.com/redoubt-dr/redoubt/policy"
	"github.com/redoubt-dr/redoubt/policy/store"
	"github.com/redoubt-dr/redoubt/timeline"
)

// HostPolicies is what a Service asks of the site policies that a source has.
type HostPolicies interface {
	// Refresh asks the site for them, and waits for a short time at most.
	Refresh(ctx context.Context)
	Explain(group string) policy.Explanation
	// Weakenings asks the site how other labels would weaken a group's protection. It waits like Refresh.
	Weakenings(context.Context, policy.Relabelling) []string
	// RPOTarget returns 0 if no policy sets a target. It does not wait.
	RPOTarget(group string) time.Duration
}

// policies keeps site policies and the labels of hosts. A source only explains.
type policies struct {
	target *Target
	host   HostPolicies
}

// FollowPolicies is called at a source, before the first request.
func (s *Service) FollowPolicies(host HostPolicies) {
	s.policies.host, s.status.primary.policies = host, host
}

// secondsIfSet returns an optional duration in the schema's form, nil for 0.
func secondsIfSet(d time.Duration) *float64 {
	if d == 0 {
		return nil
	}
	return new(d.Seconds())
}

// PutPolicy stores a policy.
func (s *policies) PutPolicy(ctx context.Context, r *adminv1.PutPolicyRequest) (*adminv1.PutPolicyResponse, error) {
	p, changes, err := s.target.Policies.Put(ctx, r.GetText(), r.GetReplaces(), store.Order{By: caller(ctx), Shorten: r.GetShorten()})
	if err != nil {
		return nil, err
	}
	return &adminv1.PutPolicyResponse{Name: p.Name, Version: p.Version, Changes: policyChanges(changes), Warnings: s.target.lacks(p)}, nil
}

// PreviewPolicy says what is wrong with a policy, or what it would change.
func (s *policies) PreviewPolicy(ctx context.Context, r *adminv1.PreviewPolicyRequest) (*adminv1.PreviewPolicyResponse, error) {
	p, changes, err := s.target.Policies.Put(ctx, r.GetText(), 0, store.Order{DryRun: true})
	if faults := Faults(err); faults != nil {
		return &adminv1.PreviewPolicyResponse{Faults: faults}, nil
	}
	if err != nil {
		return nil, err
	}
	return &adminv1.PreviewPolicyResponse{Name: p.Name, Changes: policyChanges(changes), Warnings: s.target.lacks(p)}, nil
}

// lacks says what a policy needs and the site does not have.
func (t *Target) lacks(p *policy.Policy) (out []string) {
	k, _ := strconv.Atoi(p.Values["redundancy.data"])
	m, _ := strconv.Atoi(p.Values["redundancy.parity"])
	active := slices.DeleteFunc(t.Node.Catalog().Nodes(), func(n catalog.NodeInfo) bool { return n.State != catalog.NodeActive })
	if len(active) < k+m {
		effect := "new groups are not replicated"
		switch len(active) { // see catalog.Creation
		case 1:
			effect = "groups are stored without redundancy"
		case 2:
			data, parity := t.Node.Catalog().Code(k, m)
			effect = fmt.Sprintf("groups are stored with redundancy %d+%d", data, parity)
		}
		out = append(out, fmt.Sprintf("redundancy %d+%d needs %d nodes, but the site has %d: %s until there are enough nodes", k, m, k+m, len(active), effect))
	}
	lock, _ := timeline.ParseSpan(p.Values[policy.KeyRetentionLock]) // empty means no lock
	if limit := t.Node.Catalog().LockSettings().Max; lock > limit {
		out = append(out, fmt.Sprintf("%s is %s, but the site allows at most %s, so this policy locks nothing; shorten it, or raise the maximum with redoubt retention lock-settings",
			policy.KeyRetentionLock, timeline.FormatSpan(lock), timeline.FormatSpan(limit)))
	}
	if a, keep := t.Archiver.Archive(), p.Archive().LongestKeep(); a != nil && keep > a.MaxKeep.AsDuration() {
		out = append(out, fmt.Sprintf("the archive keeps points for at most %s, which is less than this policy asks; run redoubt archive setup again with --max-keep %s",
			timeline.FormatSpan(a.MaxKeep.AsDuration()), timeline.FormatSpan(keep)))
	}
	for _, c := range p.Checks {
		if t.Checker.Missing(c.Script) != nil {
			out = append(out, fmt.Sprintf("node %s cannot run the check %s: every node needs that script in its target.checks.scripts", t.Node.ID(), c.Script))
		}
	}
	return out
}

// GetPolicy returns a version's text, and the list of versions.
func (s *policies) GetPolicy(ctx context.Context, r *adminv1.GetPolicyRequest) (*adminv1.GetPolicyResponse, error) {
	record, err := s.target.Policies.Record(ctx, r.GetName())
	if err != nil {
		return nil, err
	}
	out := &adminv1.GetPolicyResponse{Name: r.GetName()}
	for _, v := range record.Versions {
		out.Versions = append(out.Versions, &adminv1.PolicyVersion{Version: v.Number, By: v.By, At: stamp(v.At), Deleted: len(v.Text) == 0})
		if v.Number == cmp.Or(r.GetVersion(), record.Last().Number) {
			out.Version, out.Text = v.Number, v.Text
		}
	}
	if out.Version == 0 {
		return nil, &redoubt.Error{Op: "find policy", Object: fmt.Sprintf("%s@%d", r.GetName(), r.GetVersion()), Err: redoubt.ErrNotFound, Hint: "to see the stored versions, run redoubt policy versions " + r.GetName()}
	}
	return out, nil
}

// ListPolicies returns the policies, and how far they are in force.
func (s *policies) ListPolicies(ctx context.Context, _ *adminv1.ListPoliciesRequest) (*adminv1.ListPoliciesResponse, error) {
	all, groups, err := s.target.Policies.Survey(ctx)
	if err != nil {
		return nil, err
	}
	out, byName := &adminv1.ListPoliciesResponse{}, map[string]*adminv1.SitePolicy{}
	for _, p := range all {
		byName[p.Name] = &adminv1.SitePolicy{Name: p.Name, Version: p.Version, Description: p.Description, Priority: int32(p.Priority), HostLabels: p.Match.Hosts, GroupLabels: p.Match.Groups}
		out.Policies = append(out.Policies, byName[p.Name])
	}
	for _, e := range groups {
		open := slices.DeleteFunc(slices.Clone(e.Settings), func(x policy.Setting) bool { return x.State == policy.Applied })
		out.Exceptions = append(out.Exceptions, policySettings(e, open)...)
		if len(e.Settings) > 0 {
			out.Groups++
			if len(open) == 0 {
				out.Applied++
			}
		}
		for _, v := range e.Verdicts {
			if p := byName[v.Policy.Name]; v.Matches {
				p.Groups++
				p.Matched = append(p.Matched, e.Group)
				if e.Overrides(v.Policy) {
					p.Overridden = append(p.Overridden, e.Group)
				} else if !slices.ContainsFunc(open, func(x policy.Setting) bool { return x.Policy != nil && x.Policy.Name == p.Name }) {
					p.Applied++
				}
			}
		}
	}
	return out, nil
}

// DeletePolicy ends a policy.
func (s *policies) DeletePolicy(ctx context.Context, r *adminv1.DeletePolicyRequest) (*adminv1.DeletePolicyResponse, error) {
	changes, err := s.target.Policies.Delete(ctx, r.GetName(), store.Order{By: caller(ctx), DryRun: r.GetDryRun(), Shorten: r.GetShorten()})
	return &adminv1.DeletePolicyResponse{Changes: policyChanges(changes)}, err
}

// ExplainPolicy says which policies hold for a group, and why.
func (s *policies) ExplainPolicy(ctx context.Context, r *adminv1.ExplainPolicyRequest) (*adminv1.ExplainPolicyResponse, error) {
	e, err := s.explain(ctx, r.GetGroup())
	if err != nil {
		return nil, err
	}
	out := &adminv1.ExplainPolicyResponse{Group: e.Group, Host: e.Host, GroupLabels: e.Labels, HostLabels: e.HostLabels, Settings: policySettings(e, e.Settings), Local: s.target == nil}
	for _, v := range e.Verdicts {
		out.Verdicts = append(out.Verdicts, &adminv1.PolicyVerdict{Policy: v.Policy.String(), Priority: int32(v.Policy.Priority), Matches: v.Matches, Why: v.Why})
	}
	return out, nil
}

func (s *policies) explain(ctx context.Context, group string) (policy.Explanation, error) {
	if s.target == nil {
		return s.host.Explain(group), nil
	}
	return s.target.Policies.Explain(ctx, group)
}

// AcceptPolicy lets the weaker settings that were held back come into force.
func (s *policies) AcceptPolicy(ctx context.Context, r *adminv1.AcceptPolicyRequest) (*adminv1.AcceptPolicyResponse, error) {
	changes, err := s.target.Policies.Accept(ctx, r.GetGroups(), r.GetDryRun())
	return &adminv1.AcceptPolicyResponse{Changes: policyChanges(changes)}, err
}

// LabelHost changes the labels of a host.
func (s *policies) LabelHost(ctx context.Context, r *adminv1.LabelHostRequest) (*adminv1.LabelHostResponse, error) {
	hosts, _, err := s.target.Registrar.Hosts(ctx)
	if err != nil {
		return nil, err
	}
	name := r.GetName()
	if i := slices.IndexFunc(hosts, func(h enrol.Host) bool { return h.Role == pki.RoleSource && cmp.Or(h.Alias, h.Name) == name }); i >= 0 {
		name = hosts[i].Name // its groups know it by the one in its certificate
	}
	labels, changes, err := s.target.Policies.Label(ctx, name, r.GetSet(), r.GetRemove(), store.Order{DryRun: r.GetDryRun(), Shorten: r.GetShorten()})
	out := &adminv1.LabelHostResponse{Labels: labels, Changes: policyChanges(changes)}
	if !s.target.Policies.Heard(name) {
		out.Warnings = []string{"no host named " + name + " has requested its policies yet; check the name"}
	}
	return out, err
}

var opEditPolicies = calls.Named("EditPolicies").Op

// EditPolicies changes several policies and labels at once.
func (s *policies) EditPolicies(ctx context.Context, r *adminv1.EditPoliciesRequest) (*adminv1.EditPoliciesResponse, error) {
	changes, warnings, err := s.target.editPolicies(ctx, r.GetEdits(), store.Order{By: caller(ctx), Shorten: r.GetShorten()})
	return &adminv1.EditPoliciesResponse{Changes: policyChanges(changes), Warnings: warnings}, err
}

func (t *Target) editPolicies(ctx context.Context, list []*adminv1.PolicyEdit, o store.Order) (_ []store.Change, warnings []string, err error) {
	edits, seen := make([]store.Edit, len(list)), map[string]bool{}
	for i, e := range list {
		var object string
		switch {
		case e.GetLabel() != nil:
			object = "host " + e.Label.Name
			_, edits[i] = store.LabelEdit(e.Label.Name, e.Label.Set, e.Label.Remove)
		case e.GetDelete() != nil:
			object, edits[i] = "policy "+e.Delete.Name, store.DeleteEdit(e.Delete.Name)
		default:
			var p *policy.Policy
			p, edits[i], err = store.PutEdit(e.GetPut().GetText(), e.GetPut().GetReplaces())
			if err != nil {
				return nil, nil, err
			}
			object = "policy " + p.Name
			for _, text := range t.lacks(p) {
				warnings = append(warnings, object+": "+text)
			}
		}
		if seen[object] {
			return nil, nil, &redoubt.Error{Op: opEditPolicies, Err: fmt.Errorf("the request changes %s twice: %w", object, redoubt.ErrInvalid)}
		}
		seen[object] = true
	}
	changes, err := t.Policies.Edit(ctx, opEditPolicies, "", o, edits...)
	return changes, warnings, err
}

func policyChanges(changes []store.Change) (out []*adminv1.PolicyChange) {
	for _, c := range changes {
		out = append(out, &adminv1.PolicyChange{Group: c.Group, Host: c.Host, Key: c.Key, From: c.From, To: c.To, Shortens: c.Shortens(), Weakens: c.Weakens, NoEffect: c.Void})
	}
	return out
}

func policySettings(of policy.Explanation, settings []policy.Setting) (out []*adminv1.PolicySetting) {
	for _, x := range settings {
		m := &adminv1.PolicySetting{Group: of.Group, Host: of.Host, Key: x.Key, Wanted: x.Wanted, InForce: x.InForce, State: string(x.State), Note: x.Note}
		if x.Policy != nil {
			m.Policy = x.Policy.String()
		}
		out = append(out, m)
	}
	return out
}
