package daemon

import (
	"context"

	"github.com/redoubt-dr/redoubt/internal/daemon/service"
	"github.com/redoubt-dr/redoubt/internal/server/remote"
	"github.com/redoubt-dr/redoubt/internal/vm/move"
)

// shareInventory sets up this daemon's part in listing and protecting the machines of hosts. It comes
// before serveHosts. The result runs while the admin socket is served, because moves use that socket.
func shareInventory(n *node, svc *service.Service, src *sourceRole, tgt *targetRole) (run func(context.Context)) {
	if tgt != nil {
		svc.ServeAddresses(tgt.hosts)
		tgt.serveMembership()
	}
	if src == nil {
		return func(context.Context) {}
	}
	machines := move.NewRemote(n.cfg, n.virt, n.log)
	svc.ManageMachines(machines, remote.New(n.cfg, n.log))
	return func(ctx context.Context) {
		stop := inBackground(func(ctx context.Context) { svc.AdvertiseAddress(ctx, src.site.Call) })
		machines.Run(ctx)
		_ = stop() // It cannot fail.
	}
}
