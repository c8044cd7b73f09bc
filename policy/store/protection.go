package store

import (
	"maps"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/policy"
)

// A group's protection never weakens by itself.
//
// What the policies ask for a group depends on their texts, on the labels of the group and of its
// host, and on which host has the group. Instead of guarding each way to change those, the site
// remembers the protection that the group has. Whatever the policies ask is in force at once, unless
// it is weaker than that. The weaker value is then held back until an operator accepts it, which
// waits for the site's delay and approvers. Retention follows the same rule: see allotment.

// remembered is what the site remembers of a group.
type remembered struct {
	Protection policy.Protection `json:"protection"`
	Matched    []string          `json:"matched,omitempty"` // the policies that have ever matched the group
}

func (m remembered) equal(other remembered) bool {
	return maps.Equal(m.Protection, other.Protection) && slices.Equal(m.Matched, other.Matched)
}

// wanted returns the protection that the policies ask for a group.
func (d *documents) wanted(g *catalog.Group) policy.Protection {
	said, _ := d.reported(g)
	return d.set(g.Source).Protection(string(g.ID), said.Labels)
}

// protection returns the protection that is in force.
func (d *documents) protection(g *catalog.Group) policy.Protection {
	p := d.wanted(g)
	if had, ok := d.remembered[g.UUID]; ok {
		for _, key := range policy.ProtectionKeys {
			if value := had.Value.Protection[key]; value != p[key] && policy.Weakens(key, value, p[key]) {
				p.Set(key, value)
			}
		}
	}
	return p
}

func (d *documents) matches(p *policy.Policy, g *catalog.Group) bool {
	said, _ := d.reported(g)
	return p.Match.Selects(d.labels[g.Source].Value, said.Labels)
}

// toRemember returns what the site is to remember of a group now.
func (d *documents) toRemember(g *catalog.Group) remembered {
	m := remembered{Protection: d.protection(g)}
	for _, p := range d.policies {
		if d.matches(&p, g) || slices.Contains(d.remembered[g.UUID].Value.Matched, p.Name) {
			m.Matched = append(m.Matched, p.Name)
		}
	}
	return m
}

// remember returns the document that brings the memory of a group up to date, if that is needed.
// The memory begins with the group's first labels, so that those can choose freely.
func (d *documents) remember(g *catalog.Group) []catalog.Document {
	had, exists := d.remembered[g.UUID]
	said, reported := d.reported(g)
	labelled := reported && !said.Gone
	next := d.toRemember(g)
	if exists && next.equal(had.Value) || !exists && !labelled {
		return nil
	}
	return []catalog.Document{rememberedTable.Replace(d.remembered, g.UUID, &next)}
}

// protections returns a function that gives the protection in force for a group. If the documents
// cannot be read, which health reports, it gives the defaults together with an error.
func (s *Store) protections() (func(*catalog.Group) policy.Protection, error) {
	d, err := s.read()
	if err != nil {
		d = &documents{}
	}
	return d.protection, err
}

// ArchiveSchedules returns a function that gives a group's schedule of archiving.
func (s *Store) ArchiveSchedules() (func(*catalog.Group) policy.Archive, error) {
	of, err := s.protections()
	if err != nil {
		return nil, err
	}
	return func(g *catalog.Group) policy.Archive { return of(g).Archive() }, nil
}

// RPOTargets returns a function that gives a group's RPO target, or 0 for the default.
func (s *Store) RPOTargets() func(*catalog.Group) time.Duration {
	of, _ := s.protections()
	return func(g *catalog.Group) time.Duration { return of(g).RPO() }
}

// DetectionOff returns a function that reports whether the detection of mass encryption is off for a group.
func (s *Store) DetectionOff() func(*catalog.Group) bool {
	of, _ := s.protections()
	return func(g *catalog.Group) bool { return of(g).DetectionOff() }
}

// ShutdownGrace returns how long the server of a group may stay off after an announced shutdown.
func (s *Store) ShutdownGrace(g *catalog.Group) time.Duration {
	of, _ := s.protections()
	return of(g).ShutdownGrace()
}

// An Unmatched is a policy that matches no group any longer.
type Unmatched struct {
	Policy string
	Groups []string // the protected groups that it once matched
}

// Unmatched returns the policies that have stopped matching. Health reports unreadable documents.
func (s *Store) Unmatched() (all []Unmatched) {
	d, err := s.read()
	if err != nil || len(d.policies) == 0 {
		return nil
	}
	groups := s.o.Cluster.Catalog().Groups()
	for _, p := range d.policies {
		if slices.ContainsFunc(groups, func(g catalog.Group) bool { return d.matches(&p, &g) }) {
			continue
		}
		u := Unmatched{Policy: p.Name}
		for _, g := range groups {
			if g.State != catalog.StateUnprotected && slices.Contains(d.remembered[g.UUID].Value.Matched, p.Name) {
				u.Groups = append(u.Groups, string(g.ID))
			}
		}
		if len(u.Groups) > 0 {
			all = append(all, u)
		}
	}
	return all
}
