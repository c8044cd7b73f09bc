package daemon

import (
	"github.com/redoubt-dr/redoubt/internal/base/netmux"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/rpc"
	"github.com/redoubt-dr/redoubt/internal/daemon/service"
	"github.com/redoubt-dr/redoubt/internal/install/enrol"
)

// checkReachability sets up this daemon's part in checking that the site can connect to its hosts.
// It comes before serveHosts.
func checkReachability(n *node, svc *service.Service, src *sourceRole, tgt *targetRole) (stop func() error) {
	var undo cleanup
	switch {
	case tgt != nil:
		svc.ServeDialBack(tgt.hosts)
		undo.add(inBackground(svc.ProbeHosts))
	case src != nil:
		svc.UseSite(src.site.Pool, src.site.Addrs)
	case n.cfg.Runner != nil:
		site := rpc.NewPool(n.dial(netmux.ProtoSite, pki.RoleTarget))
		undo.add(site.Close)
		svc.UseSite(site, func() []string { return enrol.Nodes(n.cred, n.cfg.Runner.Targets) })
	}
	return undo.run
}
