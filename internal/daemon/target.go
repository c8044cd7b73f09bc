package daemon

import (
	"cmp"
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/archive/archiver"
	"github.com/redoubt-dr/redoubt/internal/base/hook"
	"github.com/redoubt-dr/redoubt/internal/base/netmux"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/rpc"
	"github.com/redoubt-dr/redoubt/internal/base/sysfs"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/internal/daemon/service"
	"github.com/redoubt-dr/redoubt/internal/install/enrol"
	"github.com/redoubt-dr/redoubt/internal/safeguard/detect"
	"github.com/redoubt-dr/redoubt/internal/safeguard/keyring"
	"github.com/redoubt-dr/redoubt/internal/safeguard/requests"
	"github.com/redoubt-dr/redoubt/internal/share/sharing"
	"github.com/redoubt-dr/redoubt/internal/site/groupspec"
	"github.com/redoubt-dr/redoubt/internal/vcenter/guests"
	"github.com/redoubt-dr/redoubt/internal/vm/dispatch"
	"github.com/redoubt-dr/redoubt/internal/vm/home"
	"github.com/redoubt-dr/redoubt/policy/store"
	"github.com/redoubt-dr/redoubt/target"
	"github.com/redoubt-dr/redoubt/target/check"
	"github.com/redoubt-dr/redoubt/target/export"
	"github.com/redoubt-dr/redoubt/target/shards"
	"github.com/redoubt-dr/redoubt/timeline"
)

// targetRole is a master target: its part of the cluster, its store and what it exports.
type targetRole struct {
	node      *cluster.Node
	keys      *keyring.Ring
	store     *target.Store
	exports   *export.Manager
	checker   *check.Checker
	hosts     *rpc.Server // answers what hosts ask of the site
	registrar *enrol.Registrar
	policies  *store.Store
	archiver  *archiver.Archiver
	specs     *groupspec.Site
	guests    *guests.Site
	shares    *sharing.Site
	undo      cleanup

	dispatcher *dispatch.Dispatcher
	detector   *detect.Watcher

	newSite chan struct{} // see service.Target.NewSite
}

func (t *targetRole) close() error { return t.undo.run() }

func openTarget(n *node) (t *targetRole, err error) {
	t = &targetRole{}
	defer func() {
		if err != nil {
			err = errors.Join(err, t.close())
			t = nil
		}
	}()
	c := n.cfg.Target
	id := redoubt.NodeID(n.cfg.Name)
	calls := rpc.NewServer(n.log)
	pool := rpc.NewPool(n.dial(netmux.ProtoPeer, pki.RoleTarget))
	t.undo.add(pool.Close)
	t.undo.add(calls.Close)
	// Before the rooms register their methods: a peer that calls too early gets
	// an answer, not a refused handshake.
	shards.RefuseReads(calls)
	peerCalls := n.mux.Listener(netmux.ProtoPeer, pki.RoleTarget)
	go n.report("node requests", func() error { return calls.Serve(peerCalls) })

	dir := filepath.Join(n.cfg.DataDir, "cluster")
	if err := foundedBefore(n, dir); err != nil {
		return t, err
	}
	var peers []cluster.Peer
	for _, b := range c.Bootstrap {
		peers = append(peers, cluster.Peer{ID: b.Name, Addr: b.Address})
	}
	t.node, err = cluster.Open(cluster.Options{
		ID: id, Advertise: n.cfg.Advertise, Dir: dir, Bootstrap: peers, Join: c.Join, Domain: c.Domain,
		Dial: func(ctx context.Context, addr, proto string) (net.Conn, error) {
			return n.machine.Dial.Dial(ctx, addr, proto, n.cred, pki.RoleTarget)
		},
		SetCluster:   n.mux.SetCluster,
		RaftListener: n.mux.Listener(netmux.ProtoRaft, pki.RoleTarget),
		RPC:          calls, Pool: pool, Logger: n.log, Timeouts: cluster.Timeouts{Owner: time.Duration(c.OwnerTimeout)},
		OnRefusal: n.recordRefusal,
		OnFatal:   n.onFatal,
	})
	if err != nil {
		return t, err
	}
	t.undo.add(t.node.Close)
	t.takeLines(n)
	if err := t.openKeys(n); err != nil {
		return t, err
	}
	var policy *timeline.Policy
	if c.Retention != "" {
		p, err := timeline.ParsePolicy(c.Retention)
		if err != nil {
			return t, err
		}
		policy = &p
	}
	var scrubRate, repairRate int64 // automatic
	if c.Repair.Rate != nil {
		repairRate = int64(*c.Repair.Rate)
	}
	if c.Scrub.Rate != nil {
		scrubRate = cmp.Or(int64(*c.Scrub.Rate), -1) // never
	}
	t.store, err = target.Open(target.Options{
		Node: t.node, ID: id, Dir: filepath.Join(n.cfg.DataDir, "target"), FS: vfs.OS, RPC: calls, Pool: pool, Keys: t.keys, KeysMissing: t.keys.Missing,
		Logger: n.log, Now: n.machine.Now, Uptime: n.machine.Uptime, Policy: policy, Allotted: allotted(policy), Quota: int64(c.Quota), SharesLink: t.sharesLink,
		FirstEpoch:      func(g catalog.Group) redoubt.Epoch { return export.ServingOf(t.node.Catalog(), g).First },
		OnLockViolation: n.recordLockViolation,
		LogFileSize:     n.machine.ShardFileSize,
		CacheBytes:      int64(c.Cache) * 10 / 16, IndexBytes: int64(c.Cache) * 2 / 16, HeadBytes: int64(c.Cache) * 3 / 16, ListBytes: int64(c.Cache) / 16,
		CompareBytes: int64(c.CompareRate), ScrubBytes: scrubRate, ScrubEvery: time.Duration(c.Scrub.Every), RepairBytes: repairRate, RepairLag: time.Duration(c.Repair.Lag),
	})
	if err != nil {
		return t, err
	}
	t.undo.add(t.store.Close)
	t.policies = t.newPolicies(n, policy)
	t.specs = groupspec.NewSite(t.node, t.policies.GroupLabels)
	t.dispatcher = t.newDispatcher(n)
	runDir := filepath.Join(n.cfg.RunDir, "export")
	t.shares = sharing.NewSite(n.sharingOptions(runDir), t.node, t.keys, t.shared)
	t.exports, err = export.Open(export.Options{
		ID: id, Node: t.node, Store: t.store, Keys: t.keys, Machines: t.dispatcher, Boot: sysfs.BootID(),
		Dir: filepath.Join(n.cfg.DataDir, "exports"), RunDir: runDir, WithdrawShares: t.shares.Withdraw,
		Hydrate: hydratePolicy(c.Hydrate), HydrateRate: int64(c.HydrateRate), Memory: int64(c.ProductionMemory), SiteFlush: t.siteFlush, Shared: t.shared, DeletionDelay: t.deletionDelay,
		DialTarget: n.dialOwner, DialSource: n.dialHost(netmux.ProtoShip),
		DialCompare: n.dialHost(netmux.ProtoCompare), Relayed: n.relayed, DialNBD: n.dial(netmux.ProtoNBD, pki.RoleTarget),
		Listen: n.machine.ListenNBD, Now: n.machine.Now, Logger: n.log, CheckClients: n.viaService((*service.Service).CheckProductionClients),
	})
	if err != nil {
		return t, err
	}
	t.undo.add(t.exports.Close)
	forwarded := n.mux.Listener(netmux.ProtoNBD, pki.RoleTarget)
	exports := t.exports // t is nil after an error
	go n.report("forwarded NBD clients", func() error { return exports.ServeNBD(forwarded) })
	t.dispatcher.Attach(t.exports)
	t.shares.Attach(t.exports)
	t.checker, err = openChecker(n, t)
	if err != nil {
		return t, err
	}
	t.undo.add(t.checker.Close)
	t.hosts = rpc.NewServer(n.log)
	t.undo.add(t.hosts.Close)
	t.dispatchMachines(n)
	t.openGateway(n, t.lendShares(n))
	home.ServeReports(t.hosts, t.node)
	home.ServeMarks(t.hosts, t.node)
	t.shares.Serve(t.hosts)
	t.keepPolicies()
	t.archiver = t.newArchiver(n)
	t.guests = t.newGuests(n)
	t.keepGroupSpecs()
	t.detectEncryption(n)
	t.enrolHosts(n)
	return t, nil
}

// serveHosts comes when t.hosts has all its methods.
func (t *targetRole) serveHosts(n *node) {
	rpc.HandleJSON(t.hosts, methodReached, t.reached)
	l := n.mux.Listener(netmux.ProtoSite, pki.DaemonRoles()...)
	go n.report("host requests", func() error { return t.hosts.Serve(l) })
}

func openChecker(n *node, t *targetRole) (*check.Checker, error) {
	c := n.cfg.Target.Checks
	o := check.Options{
		Node: t.node, Store: t.store, Exports: t.exports, Credentials: n.cred, Name: n.cfg.Name, Dir: filepath.Join(n.cfg.DataDir, "checks"),
		Scripts: hook.Dir(c.Scripts), Shipped: shippedChecks(), Time: time.Duration(c.Time), Boot: t.dispatcher.Boot, Logger: n.log,
	}
	if dir := filepath.Join(filepath.Dir(filepath.Clean(n.cfg.Identity)), "checks"); dir != o.Dir { // The checker empties o.Dir.
		o.Default = hook.Dir(dir)
	}
	for _, s := range c.Schedule {
		at, err := timeline.ParsePoint(s.At)
		if err != nil {
			return nil, err
		}
		o.Schedule = append(o.Schedule, check.Scheduled{Group: redoubt.GroupID(s.Group), Script: s.Script, At: at, Every: time.Duration(s.Every), NoHash: !s.Hash})
	}
	return check.Open(o)
}

// hydratePolicy reads target.hydrate, which was checked.
func hydratePolicy(s string) export.HydratePolicy {
	if s == "none" {
		return export.HydrateNone
	}
	return export.HydratePolicy(s)
}

// shippedChecks returns the folder of the check scripts that were installed with this program.
func shippedChecks() hook.Dir {
	self, err := os.Executable()
	if err != nil {
		return ""
	}
	return hook.Dir(filepath.Join(filepath.Dir(self), "..", "share", "redoubt", "checks"))
}

// dialOwner connects to the node that stores the writes of production disks, which is usually this one.
func (n *node) dialOwner(ctx context.Context, addr string) (net.Conn, error) {
	if addr == n.cfg.Advertise {
		return n.mux.DialSelf(ctx, netmux.ProtoShip)
	}
	return n.dial(netmux.ProtoShip, pki.RoleTarget)(ctx, addr)
}

func (t *targetRole) deletionDelay() time.Duration {
	s, _ := requests.GetSettings(t.node.Catalog()) // Health reports an unreadable document.
	return s.Delay
}
