package daemon

import (
	"context"
	"net"

	"github.com/redoubt-dr/redoubt/internal/base/netmux"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/relay/tunnel"
)

// tunnels are a daemon's parts in the ways through relays; each is nil without its role.
type tunnels struct {
	source *tunnel.Host
	relay  *tunnel.Relay
	target *tunnel.Node
}

// openTunnels comes before the roles, which dial as they open.
func (n *node) openTunnels(undo *cleanup) {
	if c := n.cfg.Relay; c != nil {
		n.tunnels.relay = tunnel.NewRelay(n.mux, c.Targets, n.machine.Dial, n.cred, n.log)
		undo.add(inBackground(n.tunnels.relay.Run))
	}
	if c := n.cfg.Source; c != nil {
		n.tunnels.source = tunnel.NewHost(c.Targets, n.machine.Dial, n.cred, n.log)
		undo.add(inBackground(func(ctx context.Context) { n.tunnels.source.Run(ctx, n.mux) }))
	}
}

// relayNodes returns where the relay finds the secondary site.
func (n *node) relayNodes() []string { return n.tunnels.relay.Nodes() }

// dialSite returns the source's dialer of nodes.
func (n *node) dialSite(proto string) func(context.Context, string) (net.Conn, error) {
	return func(ctx context.Context, addr string) (net.Conn, error) {
		return n.tunnels.source.Dial(ctx, addr, proto)
	}
}

// takeLines lets a master target call hosts through their relays.
func (t *targetRole) takeLines(n *node) {
	n.tunnels.target = tunnel.NewNode(n.mux, func() (addrs []string) {
		for _, m := range t.node.Catalog().Nodes() {
			addrs = append(addrs, m.Addr)
		}
		return addrs
	}, n.machine.Dial, n.cred)
	t.undo.add(inBackground(n.tunnels.target.Run))
}

// relayed reports whether a master target has a way to this host through a relay.
func (n *node) relayed(host pki.Identity) bool { return len(n.tunnels.target.Ways(host)) > 0 }

// dialHost returns a master target's dialer of sources. Relays are used for an address with a name.
func (n *node) dialHost(proto string) func(context.Context, string) (net.Conn, error) {
	return func(ctx context.Context, addr string) (net.Conn, error) {
		name, _ := netmux.Split(addr)
		ways := n.tunnels.target.Ways(pki.Identity{Role: pki.RoleSource, Name: name})
		if len(ways) == 0 {
			ways = netmux.Ways{n.machine.Dial}
		}
		return ways.Dial(ctx, addr, proto, n.cred, pki.RoleSource)
	}
}
