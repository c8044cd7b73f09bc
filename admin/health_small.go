package admin

import (
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/site/health"
)

// HealthNotice is the level of a notice: a lasting limitation of a supported setup. Status always
// shows notices, but they do not affect the level of a Health, and so raise no alert.
const HealthNotice = health.Notice

// size reports what a site with fewer than three nodes does not survive. Nodes that are down count
// as members: they have a reason of their own.
func (h *assessment) size(nodes []*adminv1.ClusterNode) {
	var members []string
	for _, n := range nodes {
		if isMember(n) {
			members = append(members, n.GetId())
		}
	}
	switch len(members) {
	case 1:
		h.add(health.OneNode.New(members[0]))
	case 2:
		h.add(health.TwoNodes.New())
	}
}

// GrowthHealth is the part of Health that tells whether a group is still stored as on a smaller site.
func GrowthHealth(r *adminv1.Redundancy) *adminv1.Health {
	h := &assessment{}
	h.growth(r)
	return h.sum()
}

func (h *assessment) growth(r *adminv1.Redundancy) {
	if n := r.GetUncopiedSegments(); n > 0 {
		h.add(health.Growing.New(n, r.GetSegments()))
	}
	// Smaller sites have a notice of their own.
	if nodes, wanted := r.GetData()+r.GetParity(), r.GetWantedData()+r.GetWantedParity(); nodes > 2 && nodes < wanted {
		h.add(health.FewNodes.New(r.Data, r.Parity, r.WantedData, r.WantedParity, wanted))
	}
}
