package main

import (
	"github.com/redoubt-dr/redoubt/internal/netmux"
	"github.com/redoubt-dr/redoubt/internal/pki"
	"github.com/redoubt-dr/redoubt/internal/relay/trunk"
	"github.com/redoubt-dr/redoubt/internal/throttle"
	"github.com/redoubt-dr/redoubt/link"
)

// newTrunk returns a relay's way to the secondary site.
func newTrunk(n *node, targets func() []string, limit throttle.Schedule) *trunk.Trunk {
	return trunk.New(trunk.Options{
		Dial: n.dial(netmux.ProtoTrunk, pki.RoleTarget), Targets: targets, Limit: limit, Logger: n.log,
		NewShare: func(call trunk.Call) trunk.Share { return link.NewShare(call) },
	})
}
