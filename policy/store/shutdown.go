package store

import (
	"time"

	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/policy"
)

// ShutdownGrace returns how long the server of a group may stay off after an announced shutdown.
func (s *Store) ShutdownGrace(g *catalog.Group) time.Duration {
	d, err := s.read()
	if err != nil { // health reports an unreadable document
		d = &documents{}
	}
	said, _ := d.reported(g)
	return policy.Set{Host: d.labels[g.Source].Value, Policies: d.policies()}.ShutdownGrace(said.Labels)
}
