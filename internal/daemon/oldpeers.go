package daemon

import (
	"context"
	"net"
	"net/netip"
	"sync/atomic"

	"github.com/redoubt-dr/redoubt/internal/base/netmux"
	"github.com/redoubt-dr/redoubt/internal/base/oldpeer"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/daemon/service"
	"github.com/redoubt-dr/redoubt/internal/vm/dispatch"
)

// peerFinder finds the ports of the daemons that connect to this one, so that their versions can be probed.
type peerFinder struct {
	node   *node
	port   uint16                     // of this daemon
	target atomic.Pointer[targetRole] // nil until that role is open
}

// screenPeers makes the daemon refuse peers that are too old. It comes before any connection.
func (n *node) screenPeers(listening net.Addr) *peerFinder {
	own, _ := netip.ParseAddrPort(listening.String())
	f := &peerFinder{node: n, port: own.Port()}
	n.screen = oldpeer.NewScreen(n.cred, f.routes, n.log)
	n.cred.SetScreen(n.screen.Admit)
	return f
}

func (f *peerFinder) routes(peer pki.Identity, remote net.Addr) (routes []oldpeer.Route) {
	ways := netmux.Ways{f.node.machine.Dial}
	var addrs []string
	if t := f.target.Load(); t != nil {
		addrs = service.Addresses(t.node.Catalog(), peer)
		if addr := dispatch.RunnerAddress(t.node.Catalog(), peer.Name); addr != "" && peer.Role == pki.RoleRunner {
			addrs = append(addrs, addr)
		}
		if relayed := f.node.tunnels.target.Ways(peer); len(relayed) > 0 {
			ways = relayed
		}
	}
	// Nobody records the address of a relay, but most sites use the same port everywhere.
	if from, ok := remote.(*net.TCPAddr); ok && len(addrs) == 0 && !from.IP.IsLoopback() {
		addrs = []string{netip.AddrPortFrom(from.AddrPort().Addr().Unmap(), f.port).String()}
	}
	for _, addr := range addrs {
		for _, way := range ways {
			routes = append(routes, func(ctx context.Context) (net.Conn, error) { return way(ctx, addr) })
		}
	}
	return routes
}
