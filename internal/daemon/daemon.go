package daemon

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"os"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"
	"github.com/coreos/go-systemd/v22/daemon"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	"github.com/redoubt-dr/redoubt/internal/archive"
	"github.com/redoubt-dr/redoubt/internal/base/handover"
	"github.com/redoubt-dr/redoubt/internal/base/netmux"
	"github.com/redoubt-dr/redoubt/internal/base/oldpeer"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/internal/daemon/groups"
	"github.com/redoubt-dr/redoubt/internal/daemon/service"
	"github.com/redoubt-dr/redoubt/internal/monitor/events"
	"github.com/redoubt-dr/redoubt/internal/relay"
	"github.com/redoubt-dr/redoubt/internal/server/agent"
	"github.com/redoubt-dr/redoubt/internal/share/sharing"
	"github.com/redoubt-dr/redoubt/internal/site/calls"
	"github.com/redoubt-dr/redoubt/internal/site/config"
	"github.com/redoubt-dr/redoubt/internal/vm/hostcluster"
	"github.com/redoubt-dr/redoubt/internal/vm/hypervisor"
	"github.com/redoubt-dr/redoubt/ship"
)

// shutdownTimeout bounds the wait for admin calls in flight.
const shutdownTimeout = 5 * time.Second

// node is what both roles share: who this daemon is and its one port.
type node struct {
	service atomic.Pointer[service.Service] // nil until the roles have started

	cfg     *config.Config
	machine Machine
	virt    hypervisor.Hypervisor
	cred    *pki.Credentials
	mux     *netmux.Mux
	screen  *oldpeer.Screen
	tunnels tunnels
	log     *slog.Logger
	started time.Time
	sockets *handover.Sockets
	events  *events.Recorder
	groups  *groups.Registry    // nil without the role source
	member  *hostcluster.Member // nil without that role
	fence   *hostcluster.Fence  // nil without that role
	shares  *sharing.Host       // nil without that role
	agent   *agent.Host         // nil without the role source, or without Machine.Server
	relay   *relay.Relay        // nil without that role
	folders *archive.Helper     // nil if the daemon shares its process
	next    *handover.State     // not nil: this life ends so that another one goes on

	shutdown  shutdown
	online    context.Context // done when the daemon may no longer use the network
	goOffline context.CancelFunc
}

func newNode(l *Process, cfg *config.Config, log *slog.Logger, in *handover.Inherited) *node {
	n := &node{cfg: cfg, machine: l.machine, log: log, started: time.Now(), shutdown: newShutdown(l.end), sockets: handover.NewSockets(in.Listeners)}
	n.virt = hypervisor.Open(cfg.Hypervisor, cfg.Libvirt.Socket)
	n.online, n.goOffline = context.WithCancel(context.Background())
	n.machine.Dial = dialWhile(n.online, n.machine.Dial)
	return n
}

// serve runs the daemon, with what an earlier life left for it, until it is told
// to end or something that it cannot go on without has failed. It returns what
// the next life goes on with, or nil if there shall be none.
func serve(l *Process, cfg *config.Config, log *slog.Logger, in *handover.Inherited) (*handover.State, error) {
	warnOfTestSwitches(log)
	n := newNode(l, cfg, log, in)
	stopLimiting := inBackground(func(ctx context.Context) { n.limitShutdown(ctx, l.exclusive) })
	err := n.run(l, in)
	_ = stopLimiting() // it cannot fail
	if n.next == nil {
		n.sockets.Close()
		return nil, err
	}
	n.next.Listeners = n.sockets.Hand()
	return n.next, err
}

func (n *node) run(l *Process, in *handover.Inherited) (err error) {
	cfg, log := n.cfg, n.log
	if n.cred, err = loadIdentity(cfg); err != nil {
		return err
	}
	ctx, stop := context.WithCancel(l.end)
	defer stop()
	go followCertificate(ctx, n.cred, log)
	if err := errors.Join(vfs.MakeDir(vfs.OS, cfg.DataDir, 1), os.MkdirAll(cfg.RunDir, 0o700)); err != nil {
		return err
	}
	port, err := n.sockets.Listen("tcp:"+cfg.Listen, func() (net.Listener, error) { return n.machine.ListenTCP(cfg.Listen) })
	if err != nil {
		return err
	}
	if netmux.Absent(port.Addr()) {
		log.Warn("the listen address is not assigned to this machine yet; connections will work once it is", "listen", cfg.Listen)
	}
	finder := n.screenPeers(port.Addr())
	n.mux = netmux.Serve(port, n.cred, log, netmux.Limits{})
	var undo cleanup
	defer context.AfterFunc(n.online, n.disconnect)()
	defer func() {
		n.shutdown.begin()
		err = errors.Join(err, undo.run())
	}()
	if l.exclusive {
		n.folders = &archive.Helper{}
		undo.add(n.folders.Close)
	}
	undo.add(n.mux.Close)
	undo.add(n.screen.Close)
	n.openAgent(&undo)
	n.openTunnels(&undo)

	sinks, compared := &sinks{}, &compared{}
	// The source opens first and closes last: its clients wait for nothing else.
	var src *sourceRole
	if cfg.Source != nil {
		if src, err = openSource(n); err != nil {
			return err
		}
		undo.add(src.close)
		sinks.reverse, compared.disks = src.host, src.host.Comparisons()
	}
	n.takeOver(src, in)
	n.openEvents()
	var tgt *targetRole
	if cfg.Target != nil {
		if tgt, err = openTarget(n); err != nil {
			return err
		}
		undo.add(tgt.close)
		finder.target.Store(tgt)
		sinks.forward, compared.store = tgt.store.Sink(), tgt.store.Comparisons()
	}
	if err := n.openRelay(&undo); err != nil {
		return err
	}
	site := n.siteCaller(src, &undo)
	undo.add(n.recordEvents(site, tgt))
	svc := newService(n, src, tgt)
	undo.add(svc.Close)
	undo.add(sendAlerts(n, svc, src, tgt))
	go remindOfCertificates(ctx, uptime.AlignedTicks(ctx, certificateInterval), svc.Certificates, log)
	if src != nil {
		src.start()
		undo.add(inBackground(src.policies.Run))
		undo.add(inBackground(n.groups.RunSync))
		undo.add(inBackground(n.member.Run))
		undo.add(inBackground(n.fence.Run))
		undo.add(inBackground(n.shares.Run))
		undo.add(inBackground(n.shares.FollowSite))
		undo.add(inBackground(func(ctx context.Context) { svc.ReportBookmarks(ctx, site) }))
	}
	undo.add(exchangeReports(n, svc, src, tgt))
	undo.add(keepEventLog(n, svc, tgt))
	undo.add(checkReachability(n, svc, src, tgt))
	serveDiagnosis(n, svc, tgt)
	inventory := shareInventory(n, svc, src, tgt)
	if tgt != nil {
		tgt.serveClusters(n)
		tgt.serveServers()
		tgt.serveHosts(n)
		undo.add(inBackground(tgt.archiver.Run))
		undo.add(inBackground(tgt.guests.Run))
		undo.add(inBackground(tgt.shares.Run))
	}
	undo.add(runMachines(n, tgt))
	undo.add(serveShipping(n, sinks, svc))
	undo.add(serveComparisons(n, compared))
	stopAdmin, err := serveAdmin(n, svc, members(tgt, src))
	if err != nil {
		return err
	}
	undo.add(stopAdmin)
	if tgt != nil {
		undo.add(inBackground(svc.RunRequests))
		undo.add(inBackground(svc.RunVMFailbacks))
	}
	undo.add(inBackground(inventory))
	stopMetrics, err := serveMetrics(n, svc)
	if err != nil {
		return err
	}
	undo.add(stopMetrics)
	undo.add(followSite(n, tgt))
	if site != nil {
		undo.add(inBackground(func(ctx context.Context) { svc.ReportHealth(ctx, site) }))
	}
	undo.add(inBackground(svc.Observe)) // ends before the servers, which wait for their streams
	n.mux.Ready()
	n.sockets.CloseRest(log, n.awaited()...)

	for _, w := range cfg.Warnings() {
		log.Warn("the configuration has a risky setting", "reason", w)
	}
	log.Info("redoubtd is ready", "name", cfg.Name, "roles", cfg.Roles(), "listen", n.mux.Addr().String())
	n.notify(daemon.SdNotifyReady)
	if rescue := n.machine.rescue; rescue != nil {
		undo.add(inBackground(func(ctx context.Context) { rescue(ctx, src) }))
	}
	if n.agent != nil {
		undo.add(inBackground(n.agent.AnnounceStart))
		undo.add(n.agent.SendLastPoint) // first, while everything still runs
	}
	return n.wait(l)
}

// loadIdentity reads this node's certificate and checks that it is for it.
func loadIdentity(cfg *config.Config) (*pki.Credentials, error) {
	cred, err := pki.Load(cfg.Identity)
	if err != nil {
		return nil, err
	}
	return cred, checkIdentity(cfg, cred)
}

// CheckCertificate is asked before a life gives its place to the next: one that
// runs keeps a valid certificate although its files are replaced by another.
func CheckCertificate(cfg *config.Config, now time.Time) error {
	cred, err := loadIdentity(cfg)
	if err != nil {
		return err
	}
	return cred.Valid(now)
}

// checkIdentity refuses a certificate that was made for somebody else.
func checkIdentity(cfg *config.Config, cred *pki.Credentials) error {
	id := cred.Identity()
	want := pki.RoleSource
	if cfg.Target != nil {
		want = pki.RoleTarget
	} else if cfg.Runner != nil {
		want = pki.RoleRunner
	} else if cfg.Relay != nil && cfg.Source == nil {
		want = pki.RoleRelay
	}
	if id.Name != cfg.Name || id.Role != want {
		hint := "the certificate was issued to " + id.String()
		if id.Role == want { // a configuration is copied more often than a certificate
			hint += ": if this host is " + id.Name + ", set name: " + id.Name + " in its configuration; if it is " + cfg.Name
		}
		return &redoubt.Error{Op: "use certificate", Object: cfg.Identity, Err: redoubt.ErrDenied,
			Hint: hint + ", run this on a node: redoubt token create --role " + string(want) + " --name " + cfg.Name + "; then run this here: redoubt join --replace TOKEN"}
	}
	return nil
}

// dial returns a dialer for a protocol of nodes of the given roles.
func (n *node) dial(proto string, roles ...pki.Role) func(ctx context.Context, addr string) (net.Conn, error) {
	return func(ctx context.Context, addr string) (net.Conn, error) {
		return n.machine.Dial.Dial(ctx, addr, proto, n.cred, roles...)
	}
}

// sinks sends a stream to the role that takes it.
type sinks struct {
	forward ship.Sink // nil without the role target
	reverse ship.Sink // nil without the role source
}

// Hello implements ship.Sink.
func (s *sinks) Hello(ctx context.Context, peer pki.Identity, h ship.Hello) (ship.Welcome, ship.Stream, error) {
	sink := s.forward
	if h.Reverse {
		sink = s.reverse
	}
	if sink == nil {
		return ship.Welcome{}, nil, &redoubt.Error{Op: "accept replication of group", Object: string(h.Group), Err: redoubt.ErrState,
			Hint: "this daemon does not have the role that the request needs; check the addresses in redoubtd.yaml"}
	}
	return sink.Hello(ctx, peer, h)
}

func serveShipping(n *node, s *sinks, svc *service.Service) (stop func() error) {
	r := ship.NewReceiver(ship.ReceiverOptions{Sink: s, Credentials: n.cred, Logger: n.log, Troubles: svc.Troubles, GroupTroubles: svc.GroupTroubles})
	l := n.mux.Listener(netmux.ProtoShip, pki.RoleSource, pki.RoleTarget)
	go n.report("replication", func() error { return r.Serve(l) })
	return r.Close
}

// newService returns what answers the admin RPC for the roles that there are.
func newService(n *node, src *sourceRole, tgt *targetRole) *service.Service {
	var host service.Source
	if src != nil {
		host = src.host
	}
	var t *service.Target
	if tgt != nil {
		t = &service.Target{NewSite: tgt.newSite, Node: tgt.node, Keys: tgt.keys, Store: tgt.store, Exports: tgt.exports, Dispatcher: tgt.dispatcher, Checker: tgt.checker, Detector: tgt.detector, Archiver: tgt.archiver, Policies: tgt.policies, Settings: tgt.settingsReader(), Specs: tgt.specs, Guests: tgt.guests, Shares: tgt.shares, Registrar: tgt.registrar, Ways: n.tunnels.target.Ways}
	}
	s := service.New(service.Node{
		Config: n.cfg, Groups: n.groups, Member: n.member, Shares: n.shares, Relay: n.relay, Events: n.events,
		Name: n.cfg.Name, Roles: n.cfg.Roles(), Advertise: n.cfg.Advertise, Scripts: n.cfg.Scripts,
		Started: n.started, Credentials: n.cred, Screen: n.screen, Dial: n.machine.Dial, SiteWays: n.tunnels.source.SiteWays, Problems: n.machine.Problems, Logger: n.log,
	}, host, t)
	n.service.Store(s)
	if src != nil {
		s.FollowPolicies(src.policies)
	}
	if tgt != nil {
		s.DrivePlans(3 * time.Duration(n.cfg.Target.OwnerTimeout))
	}
	return s
}

// members returns who may call the admin service: of the nodes' certificates those of members of
// the cluster only. A source asks its secondary who they are.
func members(t *targetRole, src *sourceRole) admin.AuthoriseFunc {
	return func(p admin.Peer, procedure string, readOnly bool) error {
		if call, _ := calls.AtPath(procedure); call.Rights.OwnHost && p.Role == pki.RoleSource && t != nil {
			return nil
		}
		err := admin.Authorise(p, procedure, readOnly)
		switch {
		case err != nil || p.Role != pki.RoleTarget:
			return err
		case t != nil:
			return t.node.Belongs(context.Background(), p.Name)
		case src == nil:
			return &redoubt.Error{Op: "authorise", Object: p.String(), Err: redoubt.ErrDenied, Hint: "this daemon only starts VMs (runner) or forwards writes (relay); send the request to a node of the secondary site"}
		}
		return src.belongs(p.Name)
	}
}

func serveAdmin(n *node, svc *service.Service, may admin.AuthoriseFunc) (stop func() error, err error) {
	path := n.cfg.AdminSocket()
	local, err := n.sockets.Listen("unix:"+path, func() (net.Listener, error) { return n.machine.ListenAdmin(path) })
	if err != nil {
		return nil, err
	}
	srv := admin.NewServer(admin.ServerOptions{Service: svc, Authorise: svc.AuditRefusals(may), Logger: n.log, Interceptors: []connect.Interceptor{svc.Auditor(), svc.Router(), svc.Repeats(), svc.Consent(), svc.Gate()}})
	stopConsole := serveConsole(n, svc, srv)
	go n.report("admin", func() error { return srv.Serve(local) })
	remote := n.mux.Listener(netmux.ProtoAdmin)
	go n.report("admin", func() error { return srv.Serve(remote) })
	return func() error {
		ctx, cancel := context.WithTimeout(context.Background(), shutdownTimeout)
		defer cancel()
		return errors.Join(stopConsole(), srv.Shutdown(ctx))
	}, nil
}

// report logs how a server ended, unless it was stopped.
func (n *node) report(what string, serve func() error) {
	if err := serve(); err != nil && !errors.Is(err, net.ErrClosed) && !errors.Is(err, redoubt.ErrClosed) {
		n.log.Error("a network service of the daemon stopped unexpectedly", "server", what, "err", err)
	}
}
