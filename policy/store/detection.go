package store

import (
	"slices"

	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/policy"
)

// DetectionOff returns a function that reports whether the present policies turn the detection of
// mass encryption off for a group.
func (s *Store) DetectionOff() func(*catalog.Group) bool {
	d, err := s.read()
	if err != nil { // Health reports an unreadable document, and detection stays on.
		d = &documents{}
	}
	policies := slices.DeleteFunc(d.policies(), func(p policy.Policy) bool {
		_, said := p.Values[policy.KeyDetectionOff]
		return !said
	})
	return func(g *catalog.Group) bool {
		return len(policies) > 0 && policy.Set{Host: d.labels[g.Source].Value, Policies: policies}.DetectionOff(string(g.ID))
	}
}
