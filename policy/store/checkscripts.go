package store

import (
	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
)

// CheckScripts returns the scripts of all scheduled recovery checks, each with the first group that needs it.
func (s *Store) CheckScripts() (map[string]redoubt.GroupID, error) {
	d, err := s.read()
	if err != nil {
		return nil, err
	}
	scripts := map[string]redoubt.GroupID{}
	for _, g := range s.o.Cluster.Catalog().Groups() {
		if g.State == catalog.StateUnprotected {
			continue
		}
		for _, c := range d.protection(&g).Checks() {
			if scripts[c.Script] == "" {
				scripts[c.Script] = g.ID
			}
		}
	}
	return scripts, nil
}
