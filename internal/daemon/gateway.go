package daemon

import (
	"fmt"
	"path/filepath"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/netmux"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/rpc"
	"github.com/redoubt-dr/redoubt/internal/base/throttle"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/internal/relay/trunk"
	"github.com/redoubt-dr/redoubt/link"
)

// newTrunk returns a relay's way to the secondary site.
func newTrunk(n *node, targets func() []string, limit throttle.Schedule) *trunk.Trunk {
	return trunk.New(trunk.Options{
		Dial: n.dial(netmux.ProtoTrunk, pki.RoleTarget), Targets: targets, Limit: limit, Logger: n.log,
		NewShare: func(call rpc.CallFunc) trunk.Share { return link.NewShare(call) },
	})
}

// openGateway takes the trunks of relays.
func (t *targetRole) openGateway(n *node, shares *link.Broker) {
	gateway := trunk.NewGateway(trunk.GatewayOptions{
		Dial: n.dial(netmux.ProtoShip, pki.RoleTarget), Self: n.cfg.Advertise,
		SharesLink: t.sharesLink, Borrow: shares.Borrow,
		FS: vfs.OS, Dir: filepath.Join(n.cfg.DataDir, "gateway"), Logger: n.log,
		Room: func() int64 {
			free, _, _ := vfs.Space(n.cfg.DataDir) // in doubt there is none
			return int64(free / 10)
		},
		Ready: func() error {
			if _, ok := t.node.Leader(); ok {
				return nil
			}
			return &redoubt.Error{Op: "deliver a relay's writes through node", Object: n.cfg.Name, Err: fmt.Errorf("this node has no contact with a cluster leader: %w", redoubt.ErrUnavailable),
				Hint: "more than half of the nodes of the secondary site must be running and able to reach each other"}
		},
	})
	t.undo.add(gateway.Close)
	l := n.mux.Listener(netmux.ProtoTrunk, pki.DaemonRoles()...)
	go n.report("relay connections", func() error { return gateway.Serve(l) })
}
