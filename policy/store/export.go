package store

import (
	"cmp"
	"slices"

	"github.com/redoubt-dr/redoubt/policy"
)

// Export returns the texts of the policies, highest priority first, and the labels by host. Do not modify them.
func (s *Store) Export() (texts [][]byte, labels map[string]policy.Labels, _ error) {
	d, err := s.read()
	if err != nil {
		return nil, nil, err
	}
	all := slices.Clone(d.policies)
	slices.SortStableFunc(all, func(p, q policy.Policy) int { return cmp.Compare(q.Priority, p.Priority) })
	for _, p := range all {
		texts = append(texts, d.records[p.Name].Value.Last().Text)
	}
	labels = map[string]policy.Labels{}
	for host, e := range d.labels {
		labels[host] = e.Value
	}
	return texts, labels, nil
}
