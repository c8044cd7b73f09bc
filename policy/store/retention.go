package store

import (
	"context"
	"maps"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/policy"
	"github.com/redoubt-dr/redoubt/timeline"
)

// youth is how long after a group's first contact its first labels may choose any retention.
const youth = 10 * time.Minute

// revertWithin is for how long allotment.Before counts. Later, the added tiers have points of their own.
const revertWithin = 7 * timeline.Day

const chosenRetention = "set with redoubt retention set"

// allotment is the retention that policies have given a group. By itself it only grows.
type allotment struct {
	Format    format           `json:"format"`
	Retention *timeline.Policy `json:"retention"`          // nil: policies leave the group alone
	Labelled  bool             `json:"labelled,omitempty"` // its first labels have had their say

	// A change that is held back still adds the tiers that keep more. Before is the retention without
	// them, to which the policies may return for a while, so that a mistake can be reverted.
	Before *timeline.Policy `json:"before,omitempty"`
	Since  time.Time        `json:"since,omitzero"`
}

func (a allotment) equal(b allotment) bool {
	return a.Labelled == b.Labelled && (a.Retention == nil) == (b.Retention == nil) && (a.Retention == nil || a.Retention.Equal(*b.Retention))
}

// Allotted returns the retention that policies have given a group, nil if none. After an
// error nothing of the group may be pruned.
func Allotted(c *catalog.Catalog, g *catalog.Group) (*timeline.Policy, error) {
	a, err := allotmentTable.Value(c, g.UUID)
	return a.Retention, err
}

// Allots reports whether policies have given the group a retention.
func (s *Store) Allots(id redoubt.GroupID) bool {
	c := s.o.Cluster.Catalog()
	g, _ := c.Group(id)
	keep, _ := Allotted(c, &g)
	return keep != nil
}

// retention is where the retention of one group stands.
type retention struct {
	d          *documents
	g          *catalog.Group
	allotted   allotment
	inForce    catalog.Retention
	by         *policy.Policy  // nil: none says it, and the default is wanted
	has, wants timeline.Policy // has is in force at the next pass
	labelled   bool            // the host has told the group's labels
	young      bool
	now        time.Time
}

func (s *Store) retention(d *documents, g *catalog.Group) retention {
	return s.retentionFrom(d, g, d.allotments[g.UUID].Value)
}

// retentionAfter is the retention under other policies or labels, once the present ones have had their say.
func (s *Store) retentionAfter(before, after *documents, g *catalog.Group) retention {
	return s.retentionFrom(after, g, s.retention(before, g).next())
}

func (s *Store) retentionFrom(d *documents, g *catalog.Group, allotted allotment) retention {
	said, ok := d.reported(g)
	r := retention{d: d, g: g, now: s.o.Now(), allotted: allotted, inForce: s.o.Cluster.Catalog().Retention(g.ID), by: d.set(g.Source).Strongest(policy.KeyRetention, said.Labels)}
	r.labelled, r.young = ok && !said.Gone, r.now.Sub(time.Unix(0, g.CreatedAt)).Abs() < youth
	r.has, r.wants = r.inForce.Policy, timeline.DefaultPolicy()
	if s.o.Retention != nil {
		r.has, r.wants = *s.o.Retention, *s.o.Retention
		if r.allotted.Retention == nil && policy.Shortens(r.inForce.Policy, r.has) && !r.inForce.Set && s.delays() {
			r.has = DelayedDefault(r.inForce, r.has)
		}
	}
	if r.allotted.Retention != nil {
		r.has = *r.allotted.Retention
	}
	if r.by != nil {
		var err error
		if r.wants, err = timeline.ParsePolicy(r.by.Values[policy.KeyRetention]); err != nil {
			r.wants = r.has // a later version wrote it
		}
	}
	if r.mayRevert() && !policy.Shortens(*allotted.Before, r.wants) {
		r.has = *allotted.Before
	}
	return r
}

func (r retention) mayRevert() bool {
	return r.allotted.Before != nil && r.now.Sub(r.allotted.Since).Abs() < revertWithin
}

// concerned reports whether policies have, or had, a say in it.
func (r retention) concerned() bool { return r.by != nil || r.allotted.Retention != nil }

// next returns the allotment that needs no operator.
func (r retention) next() allotment {
	a := allotment{Labelled: r.allotted.Labelled || r.labelled}
	switch {
	case !r.concerned(), r.by == nil && r.has.Equal(r.wants) && (r.inForce.Set || r.inForce.Policy.Equal(r.wants)):
		// It is at the default, and follows target.retention.
	case r.young && r.labelled && !r.allotted.Labelled:
		a.Retention = &r.wants
	default:
		return r.lengthened(a.Labelled)
	}
	return a
}

// lengthened returns the allotment that keeps what the group keeps now, and what is wanted.
func (r retention) lengthened(labelled bool) allotment {
	a := allotment{Retention: new(policy.Lengthen(r.has, r.wants)), Labelled: labelled}
	switch {
	case a.Retention.Equal(r.wants):
	case r.mayRevert():
		a.Before, a.Since = r.allotted.Before, r.allotted.Since
	case !a.Retention.Equal(r.has):
		a.Before, a.Since = &r.has, r.now
	}
	return a
}

// held reports whether only an operator can give the group what is wanted.
func (r retention) held() bool {
	next := r.next().Retention
	return !r.inForce.Set && next != nil && !next.Equal(r.wants)
}

// grant gives the group what is wanted, on an operator's word.
func (r retention) grant() (Change, catalog.Document) {
	c := newChange(r.g, policy.KeyRetention, r.has.String(), r.wants.String())
	if r.inForce.Set {
		c.From, c.Void, c.Weakens = r.inForce.Policy.String(), chosenRetention, false
	}
	return c, allotmentTable.Replace(r.d.allotments, r.g.UUID, &allotment{Retention: &r.wants, Labelled: r.next().Labelled})
}

// Lengthen makes a group also keep what the retention to keeps. Unless an operator has chosen the
// group's retention, the group still follows the policies afterwards.
func (s *Store) Lengthen(ctx context.Context, id redoubt.GroupID, to timeline.Policy) error {
	has := s.o.Cluster.Catalog().Retention(id)
	both := policy.Lengthen(has.Policy, to)
	if both.Equal(has.Policy) {
		return nil
	}
	if has.Set {
		_, err := s.o.Cluster.Propose(ctx, catalog.SetPolicy{Group: id, Policy: both})
		return err
	}
	err := s.amend(ctx, func(d *documents) ([]catalog.Document, error) {
		g, err := s.group(string(id))
		if err != nil {
			return nil, err
		}
		longer := policy.Lengthen(s.retention(d, g).has, both)
		return []catalog.Document{allotmentTable.Replace(d.allotments, g.UUID, &allotment{Retention: &longer, Labelled: true})}, nil
	})
	if err != nil {
		return err
	}
	return s.enforce(ctx, id)
}

// DelayedDefault returns what a node's default retention gives a group at a site that delays
// deletions: it shortens nothing, unless the group has not had its first retention pass.
func DelayedDefault(inForce catalog.Retention, configured timeline.Policy) timeline.Policy {
	if inForce.Clock == 0 {
		return configured
	}
	return policy.Lengthen(inForce.Policy, configured)
}

// settle brings the retention of this node's groups as near to what is wanted as it may.
func (s *Store) settle(ctx context.Context) error {
	d, err := s.read()
	if err != nil {
		return err
	}
	if len(s.unsettled(d)) > 0 {
		if err := s.amend(ctx, func(d *documents) ([]catalog.Document, error) { return s.unsettled(d), nil }); err != nil {
			return err
		}
	}
	for _, g := range s.owned(d) {
		if err := s.enforce(ctx, g.ID); err != nil {
			return err
		}
	}
	for _, g := range s.owned(d) {
		if err := s.enforceLock(ctx, d, &g); err != nil {
			return err
		}
	}
	return nil
}

// unsettled returns the allotments and memories of this node's groups that change, and the deletion
// of those whose group is gone.
func (s *Store) unsettled(d *documents) (docs []catalog.Document) {
	if d.unused() {
		return nil
	}
	for _, g := range s.owned(d) {
		if r := s.retention(d, &g); !r.next().equal(r.allotted) {
			docs = append(docs, allotmentTable.Replace(d.allotments, g.UUID, new(r.next())))
		}
		docs = append(docs, d.remember(&g)...)
	}
	gone, forgotten := maps.Clone(d.allotments), maps.Clone(d.remembered)
	for _, g := range s.o.Cluster.Catalog().Groups() {
		delete(gone, g.UUID)
		delete(forgotten, g.UUID)
	}
	for uuid := range forgotten {
		docs = append(docs, rememberedTable.Replace(d.remembered, uuid, nil))
	}
	for uuid := range gone {
		docs = append(docs, allotmentTable.Replace(d.allotments, uuid, nil))
	}
	return docs[:min(len(docs), catalog.MaxBatch)]
}

// enforce puts a group's allotment in force now, which its next retention pass would do too.
func (s *Store) enforce(ctx context.Context, id redoubt.GroupID) error {
	// A node that lags must not bring an older allotment back: it looks again behind a barrier.
	if cmd, err := s.lacking(id); cmd == nil {
		return err
	}
	if err := s.o.Cluster.Barrier(ctx); err != nil {
		return err
	}
	cmd, err := s.lacking(id)
	if cmd != nil {
		_, err = s.o.Cluster.Propose(ctx, cmd)
	}
	return err
}

// lacking returns the command that puts a group's allotment in force, nil if none is needed.
func (s *Store) lacking(id redoubt.GroupID) (catalog.Command, error) {
	c := s.o.Cluster.Catalog()
	g, _ := c.Group(id)
	keep, err := Allotted(c, &g)
	if r := c.Retention(id); err != nil || keep == nil || r.Set || r.Policy.Equal(*keep) {
		return nil, err
	}
	return catalog.SetPolicy{Group: id, Policy: *keep, Default: true}, nil
}
