package daemon

import (
	"github.com/redoubt-dr/redoubt/internal/vcenter"
	"github.com/redoubt-dr/redoubt/internal/vcenter/guests"
)

// newGuests returns the node's access to vCenter.
func (t *targetRole) newGuests(n *node) *guests.Site {
	return &guests.Site{Cluster: t.node, Keys: t.keys, Record: n.events.Record, Logger: n.log,
		API: func(c vcenter.Connection) guests.API { return vcenter.Client{Connection: c} }}
}
