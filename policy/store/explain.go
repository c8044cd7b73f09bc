package store

import (
	"context"
	"fmt"
	"slices"
	"strconv"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/policy"
)

// Explain says which policies hold for a group, and how far they are in force.
func (s *Store) Explain(ctx context.Context, group string) (policy.Explanation, error) {
	d, err := s.newest(ctx)
	if err != nil {
		return policy.Explanation{}, err
	}
	g, err := s.group(group)
	if err != nil {
		return policy.Explanation{}, err
	}
	return s.explain(d, g), nil
}

// Survey returns the policies by name, and Explain of every group.
func (s *Store) Survey(ctx context.Context) (policies []policy.Policy, groups []policy.Explanation, err error) {
	d, err := s.newest(ctx)
	if err != nil {
		return nil, nil, err
	}
	for _, g := range s.o.Cluster.Catalog().Groups() {
		groups = append(groups, s.explain(d, &g))
	}
	return d.policies, groups, nil
}

func (s *Store) group(name string) (*catalog.Group, error) {
	g, ok := s.o.Cluster.Catalog().Group(redoubt.GroupID(name))
	if !ok {
		return nil, &redoubt.Error{Op: "find group", Object: name, Err: redoubt.ErrNotFound, Hint: "run `redoubt group list` to list the groups"}
	}
	return &g, nil
}

const fixedRedundancy = "a group's redundancy is fixed when it first connects to the secondary site"

// redundancy returns the keys that no host can change, with their values.
func redundancy(g *catalog.Group) map[string]string {
	return map[string]string{"redundancy.data": strconv.Itoa(g.K), "redundancy.parity": strconv.Itoa(g.M)}
}

func (s *Store) explain(d *documents, g *catalog.Group) policy.Explanation {
	said, heard := d.reported(g)
	e := d.set(g.Source).Explain(g.Source, string(g.ID), said)
	for i := range e.Settings {
		x := &e.Settings[i]
		switch has, fixed := redundancy(g)[x.Key]; {
		case fixed && (has == x.Wanted || x.Policy == nil):
			x.InForce, x.State, x.Note = has, policy.Applied, ""
		case fixed:
			x.InForce, x.State, x.Note = has, policy.Deviation, fixedRedundancy
		case !heard && policy.HostKey(x.Key):
			x.Note = "the host has not reported this group's settings; the host may be unreachable"
		}
	}
	if r := s.retention(d, g); r.concerned() {
		e.Settings = append(e.Settings, r.setting())
	}
	if p := e.By[policy.KeyRetentionLock]; p != nil {
		e.Settings = append(e.Settings, s.lockSetting(d, g, p))
	}
	if p := e.By[policy.KeyChecks]; p != nil && g.State != catalog.StateUnprotected {
		e.Settings = append(e.Settings, s.checks(g, p))
	}
	for _, c := range s.heldBack(d, g) {
		if c.Key != policy.KeyRetention {
			e.Settings = slices.DeleteFunc(e.Settings, func(x policy.Setting) bool { return x.Key == c.Key })
			e.Settings = append(e.Settings, policy.Setting{Key: c.Key, Policy: e.By[c.Key], Wanted: c.To, InForce: c.From, State: policy.Held,
				Note: "it is not applied, because it would protect the group less well; to allow that, run: redoubt policy accept " + c.Group})
		}
	}
	return e
}

func (r retention) setting() policy.Setting {
	x := policy.Setting{Key: policy.KeyRetention, Policy: r.by, Wanted: r.wants.String(), InForce: r.inForce.Policy.String(), State: policy.Pending}
	switch {
	case r.held():
		x.State, x.Note = policy.Held, "the policy's retention is not applied, because it would delete recovery points sooner; to allow that, run: redoubt policy accept "+string(r.g.ID)
	case x.InForce == x.Wanted:
		x.State = policy.Applied
	case r.inForce.Set:
		x.State, x.Note = policy.Deviation, chosenRetention
	}
	return x
}

// checks are applied as long as none has missed a turn.
func (s *Store) checks(g *catalog.Group, p *policy.Policy) policy.Setting {
	x := policy.Setting{Key: policy.KeyChecks, Policy: p, Wanted: p.Values[policy.KeyChecks], InForce: p.Values[policy.KeyChecks], State: policy.Applied}
	for _, c := range p.Checks {
		if !s.checkedWithin(g, c.Script, 2*c.Every) {
			x.InForce, x.State, x.Note = "", policy.Pending, fmt.Sprintf("recovery check %s is due on node %s; if it does not run, see that node's log", c.Script, g.Owner)
		}
	}
	return x
}
