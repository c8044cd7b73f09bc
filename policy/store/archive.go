package store

import (
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/policy"
)

// ArchiveSchedules returns a function that gives a group's schedule of archiving under the present policies.
func (s *Store) ArchiveSchedules() (func(*catalog.Group) policy.Archive, error) {
	d, err := s.read()
	if err != nil {
		return nil, err
	}
	policies := d.policies()
	return func(g *catalog.Group) policy.Archive {
		said, _ := d.reported(g)
		return policy.Set{Host: d.labels[g.Source].Value, Policies: policies}.Archive(said.Labels)
	}, nil
}
