package admin

import (
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/site/states"
)

// RPO returns how far the other site is behind the site that has a group's production, in seconds,
// or nil if that is unknown. oneSite reports that the other site gets no new writes, or has no
// usable copy yet, since a failover.
//
// After a failover Group.lag_seconds is not the RPO: it only says how far the secondary's own
// history is behind the disks that the secondary serves.
func RPO(g *adminv1.Group) (seconds *float64, oneSite bool) {
	if g.GetRole() != states.RoleTarget || !states.Writer(g.GetWriter()).IsNode() {
		return g.LagSeconds, false
	}
	switch r := g.GetReverse(); {
	case g.GetState() != states.ReverseReplicating:
		return nil, true
	case r == nil: // only the node that has production knows
		return nil, false
	case !r.GetConnected() || r.GetBytesCopied() < r.GetBytesToCopy():
		return nil, true
	default:
		return r.LagSeconds, false
	}
}
