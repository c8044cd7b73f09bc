package daemon

import (
	"context"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt/internal/base/netmux"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/rpc"
	"github.com/redoubt-dr/redoubt/internal/daemon/service"
	"github.com/redoubt-dr/redoubt/internal/relay/report"
)

// reportPatience bounds the wait for one daemon to take a report.
const reportPatience = 5 * time.Second

// exchangeReports has each role tell and hear what a status says of relays. It comes before serveHosts.
func exchangeReports(n *node, svc *service.Service, src *sourceRole, tgt *targetRole) (stop func() error) {
	var undo cleanup
	pool := func(proto string, roles ...pki.Role) *rpc.Pool {
		p := rpc.NewPool(n.dial(proto, roles...))
		undo.add(p.Close)
		return p
	}
	if tgt != nil {
		svc.Reports().ServeSite(tgt.hosts, pool(netmux.ProtoSite, pki.RoleTarget), func() (others []string) {
			for _, m := range tgt.node.Catalog().Nodes() {
				if m.State.Member() && string(m.ID) != n.cfg.Name {
					others = append(others, m.Addr)
				}
			}
			return others
		})
	}
	if n.cfg.Relay != nil {
		hosts, l := rpc.NewServer(n.log), n.mux.Listener(report.Proto, pki.RoleSource)
		svc.Reports().ServeHosts(hosts, svc.DescribeRelay)
		go n.report("host status reports", func() error { return hosts.Serve(l) })
		undo.add(hosts.Close)
		site := &rpc.Any{Pool: pool(netmux.ProtoSite, pki.RoleTarget), Addrs: n.relayNodes, Patience: reportPatience}
		undo.add(inBackground(func(ctx context.Context) { report.OfRelay(ctx, site.Call, svc.DescribeRelay) }))
	}
	if src != nil {
		relays, _ := netmux.SplitRelays(n.cfg.Source.Targets)
		for _, addr := range relays {
			name, _, _ := strings.Cut(addr, "@")
			relay := &rpc.Any{Pool: pool(report.Proto, pki.DaemonRoles()...), Addrs: func() []string { return []string{addr} }, Patience: reportPatience}
			undo.add(inBackground(func(ctx context.Context) { svc.Reports().Exchange(ctx, name, relay.Call, svc.DescribeWays) }))
		}
		if len(relays) > 0 {
			undo.add(inBackground(func(ctx context.Context) { report.OfHost(ctx, src.site.Call, svc.DescribeWays) }))
		}
	}
	return undo.run
}
