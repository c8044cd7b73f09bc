package daemon

import (
	"context"
	"path/filepath"
	"time"

	"github.com/redoubt-dr/redoubt/internal/base/netmux"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/rpc"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/internal/daemon/service"
	"github.com/redoubt-dr/redoubt/internal/install/enrol"
	"github.com/redoubt-dr/redoubt/internal/monitor/events"
)

// keepEventLog starts a node's background work on the event log. It comes before serveHosts.
func keepEventLog(n *node, svc *service.Service, tgt *targetRole) (stop func() error) {
	var undo cleanup
	if tgt != nil {
		nodes := rpc.NewPool(n.dial(netmux.ProtoSite, pki.RoleTarget))
		undo.add(nodes.Close)
		undo.add(inBackground(svc.ServeEvents(tgt.hosts, nodes)))
	}
	return undo.run
}

// openEvents sets n.events. What it records waits in its spool until recordEvents is called.
func (n *node) openEvents() {
	n.events = events.NewRecorder(events.RecorderOptions{Node: n.cfg.Name, FS: vfs.OS, Path: filepath.Join(n.cfg.DataDir, "events.spool"), Logger: n.log})
}

// siteCaller returns how a host, relay or runner calls its secondary site, or nil on a mere node.
func (n *node) siteCaller(src *sourceRole, undo *cleanup) rpc.CallFunc {
	switch {
	case src != nil:
		return src.site.Call
	case n.cfg.Target != nil:
		return nil
	}
	site := &rpc.Any{Pool: rpc.NewPool(n.dial(netmux.ProtoSite, pki.RoleTarget)), Addrs: n.relayNodes, Patience: 10 * time.Second}
	if n.cfg.Runner != nil {
		site.Addrs = func() []string { return enrol.Nodes(n.cred, n.cfg.Runner.Targets) }
	}
	undo.add(site.Pool.Close)
	return site.Call
}

// recordEvents delivers what n.events records to the log of the secondary site.
func (n *node) recordEvents(site rpc.CallFunc, tgt *targetRole) (stop func() error) {
	deliver := events.DeliverThrough(site)
	if tgt != nil {
		events.ServeHosts(tgt.hosts, tgt.node)
		deliver = events.DeliverTo(tgt.node, n.cfg.Name)
	}
	return inBackground(func(ctx context.Context) { n.events.Run(ctx, deliver) })
}
