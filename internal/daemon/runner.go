package daemon

import (
	"context"
	"net"
	"path/filepath"
	"time"

	"github.com/redoubt-dr/redoubt/internal/base/netmux"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/rpc"
	"github.com/redoubt-dr/redoubt/internal/base/sysfs"
	"github.com/redoubt-dr/redoubt/internal/install/enrol"
	"github.com/redoubt-dr/redoubt/internal/vm/dispatch"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
	"github.com/redoubt-dr/redoubt/internal/vm/runner"
)

// runMachines makes this host a runner: by its role, or as a master target that has a hypervisor.
func runMachines(n *node, t *targetRole) (stop func() error) {
	var undo cleanup
	if t == nil && n.cfg.Runner == nil {
		return undo.run
	}
	site := &rpc.Any{Pool: rpc.NewPool(n.dial(netmux.ProtoSite, pki.RoleTarget)), Patience: 10 * time.Second, Addrs: func() []string {
		if t != nil {
			return []string{n.cfg.Advertise}
		}
		return enrol.Nodes(n.cred, n.cfg.Runner.Targets)
	}}
	undo.add(site.Pool.Close)
	r := runner.Open(runner.Options{
		Hypervisor: n.virt, Dir: filepath.Clean(n.cfg.DataDir) + "-machines", RunDir: n.cfg.RunDir, TPMDir: n.cfg.Libvirt.TPMDir(),
		Admit: func(socket string) error { return libvirt.Admit(n.cfg.Libvirt.Group, n.cfg.RunDir, socket) },
		Dial: func(ctx context.Context, addr string) (net.Conn, error) {
			if name, _ := netmux.Split(addr); t == nil || name != n.cfg.Name {
				return n.dial(netmux.ProtoTunnel, pki.RoleTarget)(ctx, addr)
			}
			near, far := net.Pipe() // its own disks need no TLS
			go t.dispatcher.Tunnel(far, n.cred.Identity())
			return near, nil
		},
		Site: site.Call, Advertise: n.cfg.Advertise, Boot: sysfs.BootID(), Optional: t != nil, Logger: n.log, Now: time.Now,
	})
	undo.add(r.Close)
	orders := rpc.NewServer(n.log)
	r.Serve(orders)
	l := n.mux.Listener(netmux.ProtoRunner, pki.RoleTarget)
	go n.report("runner requests", func() error { return orders.Serve(l) })
	undo.add(orders.Close)
	undo.add(inBackground(r.Run))
	return undo.run
}

// newDispatcher comes before the exports, which tell it of their end.
func (t *targetRole) newDispatcher(n *node) *dispatch.Dispatcher {
	runners := rpc.NewPool(n.dial(netmux.ProtoRunner, pki.RoleRunner, pki.RoleTarget))
	t.undo.add(runners.Close)
	return dispatch.New(dispatch.Options{Node: t.node, Store: t.store, Keys: t.keys, Credentials: n.cred, Runners: runners, Advertise: n.cfg.Advertise,
		Boot: sysfs.BootID(), Shutdown: n.cfg.Libvirt.ShutdownTimeout(), Logger: n.log, Now: time.Now})
}

// dispatchMachines has the machines of this node's exports run.
func (t *targetRole) dispatchMachines(n *node) {
	t.dispatcher.Serve(t.hosts)
	l := n.mux.Listener(netmux.ProtoTunnel, pki.RoleRunner, pki.RoleTarget)
	go n.report("tunnels", func() error { return new(netmux.Acceptor).Serve("serve runners", l, t.dispatcher.Tunnel) })
	t.undo.add(l.Close)
	t.undo.add(inBackground(t.dispatcher.Run))
}
