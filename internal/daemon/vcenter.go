package daemon

import (
	"github.com/redoubt-dr/redoubt/internal/vcenter"
	"github.com/redoubt-dr/redoubt/internal/vcenter/guests"
)

// newGuests returns the node's access to vCenter.
func (t *targetRole) newGuests(n *node) *guests.Site {
	api := func(c vcenter.Connection) guests.API {
		client := vcenter.Client{Connection: c}
		if n.machine.VCenter != nil {
			return n.machine.VCenter(client)
		}
		return client
	}
	return &guests.Site{Cluster: t.node, Keys: t.keys, API: api, Record: n.events.Record, Logger: n.log}
}
