package admin

import (
	"fmt"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/states"
)

// HealthNotice is the level of a notice: a lasting limitation of a supported setup. Status always
// shows notices, but they do not affect the level of a Health, and so raise no alert.
const HealthNotice = "Notice"

func (h *health) notice(code, hint, format string, v ...any) {
	h.reasons = append(h.reasons, &adminv1.HealthReason{Level: HealthNotice, Code: code, Text: fmt.Sprintf(format, v...), Hint: hint})
}

const addNodeHint = "to add a node, run `redoubt token create --role target` on a node, and redoubt join on the new server"

// size reports what a site with fewer than three nodes does not survive. Nodes that are down count
// as members: they have a reason of their own.
func (h *health) size(nodes []*adminv1.ClusterNode) {
	var members []string
	for _, n := range nodes {
		if n.GetState() == states.NodeActive || n.GetState() == states.NodeDraining {
			members = append(members, n.GetId())
		}
	}
	switch len(members) {
	case 1:
		h.notice("one-node", addNodeHint, "no redundancy: the secondary site has one node, so all recovery points are lost if %s loses its disk", members[0])
	case 2:
		h.notice("two-nodes", addNodeHint, "the secondary site has two nodes, so replication and failovers stop while either is down")
	}
}

// GrowthHealth is the part of Health that tells whether a group is still stored as on a smaller site.
func GrowthHealth(r *adminv1.Redundancy) *adminv1.Health {
	h := &health{}
	h.growth(r)
	return h.sum()
}

func (h *health) growth(r *adminv1.Redundancy) {
	if n := r.GetUncopiedSegments(); n > 0 {
		h.add(false, "growing", "the nodes copy them automatically; keep all nodes running until they have finished",
			"%d of %d segments are not fully redundant yet, because they were stored before nodes were added", n, r.GetSegments())
	}
	// Smaller sites have a notice of their own.
	if nodes, wanted := r.GetData()+r.GetParity(), r.GetWantedData()+r.GetWantedParity(); nodes > 2 && nodes < wanted {
		h.notice("few-nodes", addNodeHint, "new segments are stored as %d+%d shards, because the group's redundancy of %d+%d needs %d nodes", r.Data, r.Parity, r.WantedData, r.WantedParity, wanted)
	}
}
