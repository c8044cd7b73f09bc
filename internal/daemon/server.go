package daemon

import (
	"context"
	"log/slog"
	"net"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/netmux"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/rpc"
	"github.com/redoubt-dr/redoubt/internal/relay/tunnel"
	"github.com/redoubt-dr/redoubt/internal/server/agent"
	"github.com/redoubt-dr/redoubt/internal/server/register"
	"github.com/redoubt-dr/redoubt/internal/site/config"
	"github.com/redoubt-dr/redoubt/internal/vm/home"
	"github.com/redoubt-dr/redoubt/source"
)

// serveServers has a node answer the agents of protected servers.
func (t *targetRole) serveServers() {
	starting := func(id redoubt.GroupID) bool {
		p := t.dispatcher.Placement(id, "")
		return p != nil && p.Tentative
	}
	(&register.Site{Cluster: t.node, Resync: t.store.Resync, Starting: starting, Grace: t.policies.ShutdownGrace}).Serve(t.hosts)
}

// openAgent comes before anything dials, because a copy of a protected server must not connect anywhere.
func (n *node) openAgent(undo *cleanup) {
	if n.cfg.Source == nil || n.machine.Server == nil {
		return
	}
	dial := n.machine.Dial
	site := dialOwnSite(n.cfg, dial, n.cred)
	undo.add(site.Pool.Close)
	n.agent = &agent.Host{Computer: n.machine.Server(n.cfg.RunDir), AskSite: site.Call}
	undo.add(n.agent.Close)
	n.machine.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
		if err := n.passive(); err != nil {
			return nil, err
		}
		return dial(ctx, addr)
	}
}

// passive returns an error if this computer is a copy or a clone of a protected server.
func (n *node) passive() error {
	if n.agent == nil {
		return nil
	}
	return agent.Passive(n.agent.Computer, n.cfg.DataDir)
}

// tenants returns source.Config.Tenant: the agent for this server's group, and libvirt for the others.
func (n *node) tenants(vms *home.Host) func(redoubt.GroupID, source.Premises) source.Tenant {
	if n.agent == nil {
		return vms.Tenant
	}
	n.agent.Host = vms
	return func(id redoubt.GroupID, g source.Premises) source.Tenant {
		if g.Server() {
			return n.agent.Tenant(id, g)
		}
		return vms.Tenant(id, g)
	}
}

// dialOwnSite reaches the secondary site as the source role does, but without that role.
func dialOwnSite(cfg *config.Config, way netmux.Way, cred *pki.Credentials) *rpc.Any {
	host := tunnel.NewHost(cfg.Source.Targets, way, cred, slog.New(slog.DiscardHandler))
	dial := func(ctx context.Context, addr string) (net.Conn, error) {
		return host.Dial(ctx, addr, netmux.ProtoSite)
	}
	return &rpc.Any{Pool: rpc.NewPool(dial), Addrs: host.Nodes, Patience: 10 * time.Second}
}
