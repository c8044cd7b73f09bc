package daemon

import (
	"context"
	"time"

	"github.com/redoubt-dr/redoubt/internal/base/netmux"
	"github.com/redoubt-dr/redoubt/internal/base/rpc"
	"github.com/redoubt-dr/redoubt/internal/base/secret"
	"github.com/redoubt-dr/redoubt/internal/daemon/groups"
	"github.com/redoubt-dr/redoubt/internal/daemon/service"
	"github.com/redoubt-dr/redoubt/internal/install/enrol"
	"github.com/redoubt-dr/redoubt/internal/share/sharing"
	"github.com/redoubt-dr/redoubt/internal/vm/home"
	"github.com/redoubt-dr/redoubt/internal/vm/move"
	"github.com/redoubt-dr/redoubt/source"
)

// sourceRole runs a source.Host.
type sourceRole struct {
	node *node
	host *source.Host
	site *rpc.Any // asks the secondary site
	end  context.CancelFunc
	runs bool
	done chan struct{}
	ctx  context.Context

	policies *hostPolicies
}

func openSource(n *node) (*sourceRole, error) {
	c := n.cfg.Source
	m := n.machine
	sc := source.Config{DataDir: n.cfg.DataDir, DeviceTraces: m.StateDir, Fstab: m.Fstab, ListenUnix: m.ListenNBD, Now: m.Now}
	sc.Name, sc.RunDir, sc.Advertise, sc.Targets = n.cfg.Name, n.cfg.RunDir, n.cfg.Advertise, c.Targets
	sc.TargetsNow = n.tunnels.source.Nodes
	sc.Credentials, sc.Sockets, sc.Logger = n.cred, n.sockets, n.log
	sc.Dial, sc.DialCompare = n.dialSite(netmux.ProtoShip), n.dialSite(netmux.ProtoCompare)
	share, renew := newShare(n, sc.TargetsNow)
	sc.Link, sc.KeepTrying = share, true
	site := &rpc.Any{Pool: rpc.NewPool(n.dialSite(netmux.ProtoSite)), Addrs: sc.TargetsNow, Patience: 10 * time.Second}
	gate := move.NewGate(n.cfg, n.virt, n.log)
	vms := &home.Host{Config: n.cfg, Call: site.Call, Logger: n.log, Now: time.Now, Gate: gate, Hypervisor: n.virt}
	sc.Tenant = n.tenants(vms)
	if m.Tenant != nil {
		sc.Tenant = m.Tenant
	}
	policies := followPolicies(n, site)
	sc.Dial = policies.onContact(sc.Dial)
	sc.Relays = n.sourceRelays()
	n.shares = sharing.NewHost(n.sharingOptions(sc.RunDir), site.Call)
	sc.SeedKey = func(ctx context.Context) (secret.PublicKey, error) { return enrol.PublicKey(ctx, n.cred, site.Call) }
	sc.WithdrawShares = n.shares.Withdraw
	sc.CheckClients = n.viaService((*service.Service).CheckHostClients)
	registry, err := groups.Open(n.cfg, sc, policies.atStart())
	if err != nil {
		return nil, err
	}
	n.shares.Attach(registry.Host())
	registry.UseSite(site.Call)
	vms.Groups = registry
	registry.UseVMs(vms)
	n.groups = registry
	n.member, n.fence = newClusterMember(n, site.Call, gate), newFence(n, site.Call, gate)
	s := &sourceRole{node: n, host: registry.Host(), done: make(chan struct{})}
	s.site, s.policies = site, policies
	s.ctx, s.end = context.WithCancel(context.Background())
	go renew(s.ctx)
	return s, nil
}

// awaited returns the sockets of the groups that could not be opened yet, as keys of
// handover.Sockets.
func (n *node) awaited() (keys []string) {
	if n.groups == nil {
		return nil
	}
	for _, g := range n.groups.InForce() {
		if g.Err == nil {
			continue
		}
		keys = append(keys, "unix:"+n.cfg.NBDSocket(g.Name))
		if addr := g.Settings["nbd.listen"].Value; addr != "" {
			keys = append(keys, "tcp:"+addr)
		}
	}
	return keys
}

func (s *sourceRole) start() {
	s.runs = true
	go func() {
		s.host.Run(s.ctx)
		close(s.done)
	}()
}

func (s *sourceRole) close() error {
	s.node.groups.Close()
	s.end()
	_ = s.site.Pool.Close() // it only hangs up
	if s.runs {
		<-s.done
	}
	if s.node.agent != nil {
		s.node.agent.KeepBacklog()
	}
	if s.node.next == nil {
		return s.host.Close()
	}
	var err error
	s.node.next.Conns, err = s.host.HandOver()
	return err
}
