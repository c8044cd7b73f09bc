package store

import (
	"context"
	"slices"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/policy"
	"github.com/redoubt-dr/redoubt/timeline"
)

// A Shortening is a shorter retention that was held back for one group.
type Shortening struct {
	Group redoubt.GroupID
	UUID  string
	To    string // as in Change
}

// holds returns the group's retention, and whether exactly that shortening is still held back.
func (s *Store) holds(d *documents, x Shortening) (retention, bool) {
	g, ok := s.o.Cluster.Catalog().Group(x.Group)
	if !ok || g.UUID != x.UUID {
		return retention{}, false
	}
	r := s.retention(d, &g)
	return r, r.held() && r.wants.String() == x.To
}

// HoldsAny reports whether one of the shortenings is still held back, or may be.
func (s *Store) HoldsAny(list []Shortening) bool {
	d, err := s.read()
	return err != nil || slices.ContainsFunc(list, func(x Shortening) bool {
		_, held := s.holds(d, x)
		return held
	})
}

// AcceptExactly is like Accept, but skips each group for which something else is wanted by now.
func (s *Store) AcceptExactly(ctx context.Context, list []Shortening) error {
	return s.amend(ctx, func(d *documents) (docs []catalog.Document, _ error) {
		for _, x := range list {
			if r, held := s.holds(d, x); held {
				_, doc := r.grant()
				docs = append(docs, doc)
			}
		}
		return docs, nil
	})
}

func (s *Store) delays() bool { return s.o.Delays != nil && s.o.Delays(s.o.Cluster.Catalog()) }

// DelayedDefault returns what a node's default retention gives a group at a site that delays
// deletions: it shortens nothing, unless the group has not had its first retention pass.
func DelayedDefault(inForce catalog.Retention, configured timeline.Policy) timeline.Policy {
	if inForce.Clock == 0 {
		return configured
	}
	return policy.Lengthen(inForce.Policy, configured)
}
