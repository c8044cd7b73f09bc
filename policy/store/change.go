package store

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/policy"
	"github.com/redoubt-dr/redoubt/timeline"
)

// Order says how an operator means a change.
type Order struct {
	By      string
	DryRun  bool // only tell what it would change
	Shorten bool // also if points go sooner; without it that is ErrState
}

// Change is what an operator's command does to one key of one group.
type Change struct {
	Group, UUID, Host, Key string
	From, To               string // empty: the default
	Weakens                bool   // the group is protected less well
	Void                   string // why it has no effect on this group; else empty
}

func newChange(g *catalog.Group, key, from, to string) Change {
	return Change{Group: string(g.ID), UUID: g.UUID, Host: g.Source, Key: key, From: from, To: to, Weakens: policy.Weakens(key, from, to)}
}

// Shortens reports whether recovery points go sooner.
func (c Change) Shortens() bool { return c.Weakens && c.Key == policy.KeyRetention }

// DescribeWeakenings has one clause for each way in which the changes weaken protection, as in "stop
// archiving groups db, web".
func DescribeWeakenings(changes []Change) (clauses []string) {
	var kinds []Change
	groups := map[string][]string{}
	clause := func(c Change, of string) string { return policy.DescribeWeakening(of, c.Key, c.From, c.To) }
	for _, c := range changes {
		if !c.Weakens {
			continue
		}
		kind := clause(c, "")
		if groups[kind] == nil {
			kinds = append(kinds, c)
		}
		groups[kind] = append(groups[kind], c.Group)
	}
	for _, c := range kinds {
		clauses = append(clauses, clause(c, NameGroups(groups[clause(c, "")])))
	}
	return clauses
}

// NameGroups names one or more groups, and only counts those after the first few.
func NameGroups(names []string) string {
	const named = 5
	switch {
	case len(names) == 1:
		return "group " + names[0]
	case len(names) > named:
		return fmt.Sprintf("groups %s and %d more", strings.Join(names[:named], ", "), len(names)-named)
	}
	return "groups " + strings.Join(names, ", ")
}

// An Edit changes a copy of the documents, and returns those that it has changed.
type Edit func(d *documents, v Version) ([]catalog.Document, error)

// Edit makes all edits or none, and judges them by their joint effect on each group.
func (s *Store) Edit(ctx context.Context, op, object string, o Order, edits ...Edit) (changes []Change, err error) {
	err = s.amend(ctx, func(before *documents) (docs []catalog.Document, _ error) {
		changes = nil
		after := *before
		for _, edit := range edits {
			edited, err := edit(&after, Version{By: o.By, At: s.o.Now()})
			if err != nil {
				return nil, err
			}
			docs = append(docs, edited...)
			after.listPolicies()
		}
		if len(docs) == 0 {
			return nil, nil
		}
		hold := s.delays()
		for _, g := range s.o.Cluster.Catalog().Groups() {
			effects := s.effects(before, &after, &g)
			changes = append(changes, effects...)
			docs = append(docs, s.store(before, &after, &g, effects, hold)...)
		}
		if o.DryRun {
			return nil, nil
		}
		return docs, cmp.Or(o.guard(op, object, changes), s.checkNodesHold(op, object, changes))
	})
	return changes, err
}

// effects compares what is in force for a group with what other policies and labels ask for it. It
// leaves out the keys for which they ask the same as before. Every preview and change uses it.
func (s *Store) effects(before, after *documents, g *catalog.Group) (changes []Change) {
	was, is := before.decide(g), after.decide(g)
	has, wanted, wants := before.protection(g), before.wanted(g), after.wanted(g)
	for _, key := range policy.Keys(was.By, is.By) {
		from, _ := was.Value(key)
		to, _ := is.Value(key)
		switch {
		case slices.Contains(policy.ProtectionKeys, key):
			if wants[key] != wanted[key] && wants[key] != has[key] {
				changes = append(changes, newChange(g, key, has[key], wants[key]))
			}
		case from == to:
		case key == policy.KeyRetention:
			c, _ := s.retentionAfter(before, after, g).grant()
			changes = append(changes, c)
		default:
			c := newChange(g, key, from, to)
			c.Void = s.void(after, g, c)
			changes = append(changes, c)
		}
	}
	return changes
}

// store returns the documents that put a group's changes into force. With hold, it leaves out what
// would weaken the group's protection.
func (s *Store) store(before, after *documents, g *catalog.Group, changes []Change, hold bool) (docs []catalog.Document) {
	next, changed := before.toRemember(g), false
	for _, c := range changes {
		held := hold && c.Weakens
		if c.Key == policy.KeyRetention {
			r := s.retentionAfter(before, after, g)
			_, doc := r.grant()
			if held {
				doc = allotmentTable.Replace(before.allotments, g.UUID, new(r.lengthened(true)))
			}
			docs = append(docs, doc)
		} else if slices.Contains(policy.ProtectionKeys, c.Key) {
			changed = true
			if !held {
				next.Protection.Set(c.Key, c.To)
			}
		}
	}
	switch {
	case changed:
		return append(docs, rememberedTable.Replace(before.remembered, g.UUID, &next))
	case len(changes) > 0: // The policies that matched until now must not be forgotten.
		return append(docs, before.remember(g)...)
	}
	return docs
}

// void says why a change has no effect on a group.
func (s *Store) void(d *documents, g *catalog.Group, c Change) string {
	said, _ := d.reported(g)
	if _, fixed := redundancy(g)[c.Key]; fixed {
		return fixedRedundancy
	}
	if c.Key == policy.KeyRetentionLock {
		period, _ := timeline.ParseSpan(c.To) // empty means no lock
		if has, _ := s.o.Cluster.Catalog().Lock(g.ID); has.Period > period {
			return "the group stays locked for " + timeline.FormatSpan(has.Period) + ", because policies never shorten a lock"
		}
	}
	if own, ok := said.Own[c.Key]; ok {
		return fmt.Sprintf("%q is set on the host", own)
	}
	if said.Gone && policy.HostKey(c.Key) {
		return "the host no longer has the group"
	}
	return ""
}

// holdingCommandSet is the command set of the first release whose nodes hold back more than retention.
const holdingCommandSet = 10

// checkNodesHold refuses what must wait, but an older node would put into force at once.
func (s *Store) checkNodesHold(op, object string, changes []Change) error {
	i := slices.IndexFunc(changes, func(c Change) bool { return c.Weakens && !c.Shortens() })
	if i < 0 || !s.delays() || cluster.AllHave(s.o.Cluster.Catalog(), holdingCommandSet) {
		return nil
	}
	return &redoubt.Error{Op: op, Object: object, Hint: "upgrade all nodes first",
		Err: fmt.Errorf("the change would %s, and older nodes would not wait for the site's safeguards: %w", DescribeWeakenings(changes[i : i+1])[0], redoubt.ErrState)}
}

// guard refuses to shorten retention unless the order says so.
func (o Order) guard(op, object string, changes []Change) error {
	if o.Shorten {
		return nil
	}
	return RefuseShortening(op, object, changes)
}

// RefuseShortening returns the error that the changes get without Order.Shorten, or nil.
func RefuseShortening(op, object string, changes []Change) error {
	shorter := slices.DeleteFunc(slices.Clone(changes), func(c Change) bool { return !c.Shortens() })
	if len(shorter) == 0 {
		return nil
	}
	c, others := shorter[0], ""
	if len(shorter) > 1 {
		others = fmt.Sprintf(", and also the retention of %d more groups", len(shorter)-1)
	}
	return &redoubt.Error{Op: op, Object: object, Err: fmt.Errorf("the change shortens the retention of group %s from %s to %s%s: %w", c.Group, c.From, c.To, others, redoubt.ErrState),
		Hint: fmt.Sprintf("nothing was changed; --dry-run lists the affected groups, and \"redoubt retention plan %s --policy %s\" lists the recovery points that would be deleted; add --shorten to proceed", c.Group, c.To)}
}

func (s *Store) delays() bool { return s.o.Delays != nil && s.o.Delays(s.o.Cluster.Catalog()) }
