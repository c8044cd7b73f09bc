package daemon

import "github.com/redoubt-dr/redoubt/internal/groupspec"

// keepGroupSpecs has a master target keep the labels and settings of each host's groups.
func (t *targetRole) keepGroupSpecs() {
	t.specs = groupspec.NewSite(t.node, t.policies.GroupLabels)
	t.specs.Serve(t.hosts)
}
