package store

import (
	"time"

	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/policy"
)

// RPOTargets returns a function that gives a group's RPO target under the present policies, or 0
// if they set none.
func (s *Store) RPOTargets() func(*catalog.Group) time.Duration {
	d, err := s.read()
	if err != nil { // health reports an unreadable document
		d = &documents{}
	}
	policies := d.policies()
	return func(g *catalog.Group) time.Duration {
		said, _ := d.reported(g)
		return policy.Set{Host: d.labels[g.Source].Value, Policies: policies}.RPO(said.Labels)
	}
}
