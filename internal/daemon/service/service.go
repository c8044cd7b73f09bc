package service

import (
	"context"
	"log/slog"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	"github.com/redoubt-dr/redoubt/admin/v1/adminv1connect"
	"github.com/redoubt-dr/redoubt/cluster"
	"github.com/redoubt-dr/redoubt/internal/archive/archiver"
	"github.com/redoubt-dr/redoubt/internal/archive/sitesettings"
	"github.com/redoubt-dr/redoubt/internal/base/netmux"
	"github.com/redoubt-dr/redoubt/internal/base/oldpeer"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	registry "github.com/redoubt-dr/redoubt/internal/daemon/groups"
	"github.com/redoubt-dr/redoubt/internal/install/enrol"
	"github.com/redoubt-dr/redoubt/internal/monitor/events"
	"github.com/redoubt-dr/redoubt/internal/relay"
	"github.com/redoubt-dr/redoubt/internal/relay/report"
	"github.com/redoubt-dr/redoubt/internal/safeguard/detect"
	"github.com/redoubt-dr/redoubt/internal/safeguard/keyring"
	"github.com/redoubt-dr/redoubt/internal/share/sharing"
	"github.com/redoubt-dr/redoubt/internal/site/config"
	"github.com/redoubt-dr/redoubt/internal/site/groupspec"
	"github.com/redoubt-dr/redoubt/internal/site/health"
	"github.com/redoubt-dr/redoubt/internal/site/health/reporting"
	"github.com/redoubt-dr/redoubt/internal/vcenter/guests"
	"github.com/redoubt-dr/redoubt/internal/vm/dispatch"
	"github.com/redoubt-dr/redoubt/internal/vm/hostcluster"
	"github.com/redoubt-dr/redoubt/plan"
	"github.com/redoubt-dr/redoubt/policy/store"
	"github.com/redoubt-dr/redoubt/source"
	"github.com/redoubt-dr/redoubt/target"
	"github.com/redoubt-dr/redoubt/target/check"
	"github.com/redoubt-dr/redoubt/target/export"
)

// Node is who answers.
type Node struct {
	Name        string
	Roles       []string
	Advertise   string // where others reach the node, HOST:PORT
	Scripts     string // folder of the scripts of recovery plans, empty if there is none
	Started     time.Time
	Credentials *pki.Credentials // for calls to other nodes
	Screen      *oldpeer.Screen  // may be nil
	Dial        netmux.Way       // to other nodes; nil means plain TCP
	Logger      *slog.Logger

	Config *config.Config
	Events *events.Recorder    // nil discards events
	Groups *registry.Registry  // nil without the role source
	Member *hostcluster.Member // nil without the role source
	Shares *sharing.Host       // nil without the role source
	Relay  *relay.Relay        // nil without that role

	SiteWays func() netmux.Ways                    // to the nodes; only for the role source
	Problems func(redoubt.GroupID) []health.Reason // see daemon.Machine; may be nil
}

// Source is what a Service asks of the role source.
type Source interface {
	Group(redoubt.GroupID) (*source.Group, error)
	Groups() []*source.Group
	Failures() []source.Failure
}

// Target is what a Service asks of the role target.
type Target struct {
	// NewSite is closed once a new site has committed its initial settings. It is nil on other sites.
	NewSite <-chan struct{}

	Registrar  *enrol.Registrar
	Dispatcher *dispatch.Dispatcher
	Ways       func(host pki.Identity) netmux.Ways // through relays; may be nil

	Node    *cluster.Node
	Keys    *keyring.Ring
	Store   *target.Store
	Exports *export.Manager
	Checker *check.Checker

	Detector *detect.Watcher

	Archiver *archiver.Archiver
	Policies *store.Store
	Settings *sitesettings.Reader
	Specs    *groupspec.Site
	Guests   *guests.Site
	Shares   *sharing.Site
}

// roles is what the parts of a Service share that answer at both sites.
type roles struct {
	node   Node
	source Source  // nil without the role
	target *Target // nil without the role
	peers  *peers
}

// Service implements admin.Service: each part answers the requests about one thing. A part
// that works without a role says so; what the others need is made sure of by the router.
// It is safe for concurrent use.
type Service struct {
	*status
	*assessor
	*groups
	*configuration
	*hypervisor
	*inventory
	*hostDisks
	*shares
	*diagnosis
	*bookmarks
	*hostBookmarks
	*points
	*watch
	*lags
	reports
	archives
	vcenters
	*eventLog
	*alerts
	*files
	*retention
	*heldRequests
	*policies
	*tests
	*failovers
	*reachability
	*branches
	*runners
	*links
	*relays
	*comparisons
	*nodes
	*enrolment
	*siteKeys
	*siteSettings
	signIns
	*plans
	*scripts

	router    *router
	rollbacks rollbacks
}

var _ adminv1connect.AdminServiceHandler = (*Service)(nil)

// New returns the service of a node. A role that it does not have is nil.
func New(n Node, src Source, t *Target) *Service {
	p := &peers{self: n.Name, cred: n.Credentials, direct: n.Dial}
	if t != nil {
		p.cluster, p.ways = t.Node, t.Ways
	}
	r := &router{source: src, target: t, relay: n.Relay != nil, peers: p, started: time.Now()}
	both := &roles{node: n, source: src, target: t, peers: p}
	here := &secondary{node: n, target: t, held: newHeldRequests(t)}
	h := &assessor{secondary: here, source: src, peers: p, reach: reachability{node: n, peers: p}}
	h.reported = reporting.NewBoard(h.catalogGroup)
	h.planHealth = &planHealth{target: t, parsed: map[string]parsedPlan{}, scripts: map[plan.ScriptAt]error{}}
	b := &branches{roles: both}
	recovery := &plans{node: n, target: t, peers: p, scripts: &scripts{node: n}, state: h.planHealth}
	marks := newHostBookmarks(both)
	ts := &tests{secondary: here, branches: b, router: r}
	ps := &points{target: t, tests: ts, files: newFiles(t, n.Logger)}
	rs := &relays{name: n.Name, relay: n.Relay, board: report.NewBoard(time.Now)}
	st := &status{node: n, primary: &primary{node: n, source: src}, secondary: here, peers: p, health: h, relays: rs, alerts: &alerts{target: t, log: n.Logger}}
	s := &Service{
		status:      st,
		watch:       newWatch(st),
		lags:        newLags(),
		reports:     newReports(here),
		archives:    archives{t},
		vcenters:    vcenters{t},
		assessor:    h,
		alerts:      st.alerts,
		groups:      &groups{both},
		hypervisor:  &hypervisor{src},
		diagnosis:   &diagnosis{roles: both, status: st},
		inventory:   &inventory{roles: both},
		hostDisks:   &hostDisks{both},
		shares:      &shares{roles: both, home: st.primary, site: here},
		bookmarks:   &bookmarks{roles: both, host: marks},
		points:      ps,
		files:       ps.files,
		retention:   &retention{target: t},
		policies:    &policies{target: t},
		tests:       ts,
		failovers:   &failovers{secondary: here, source: src, peers: p, board: rs.board, receipts: b},
		runners:     &runners{t},
		branches:    b,
		links:       &links{both},
		relays:      rs,
		comparisons: &comparisons{roles: both, roots: rootJobs{by: map[redoubt.GroupID]*rootJob{}}},
		nodes:       &nodes{secondary: here, plans: recovery},
		enrolment:   &enrolment{t},
		plans:       recovery,
		scripts:     recovery.scripts,
		router:      r,
		rollbacks:   rollbacks{running: map[string]*rollback{}},

		hostBookmarks: marks,
		siteKeys:      &siteKeys{both},
		siteSettings:  newSiteSettings(t, here.held),
		configuration: &configuration{n},
		reachability:  &h.reach,
	}
	r.requireConsent = s.requireConsent
	r.protectAgain = s.protectAgain
	s.heldRequests = here.held
	s.files.host, s.files.branchTests = n, ts
	st.requests = s.heldRequests
	s.eventLog = &eventLog{roles: both, life: s.watch.life}
	if t != nil {
		s.failovers.vms = newVMSite(s)
	}
	if t != nil && t.Registrar != nil {
		t.Registrar.ReserveNames(s.nameInUse)
		t.Registrar.OnJoin(func(j enrol.Join) { n.Events.Record(joinEvent(j)) })
	}
	return s
}

// Router sends each request to the node that answers it. The service is served behind it.
func (s *Service) Router() connect.Interceptor { return s.router }

// DrivePlans begins to carry out runs of recovery plans, at a node with the role
// target. A run whose node is silent for lease goes on at another one. It is
// called once, before the first request.
func (s *Service) DrivePlans(lease time.Duration) {
	p := s.plans
	site := planSite{secondary: s.failovers.secondary, peers: p.peers, router: s.router, failovers: s.failovers, tests: s.tests, scripts: s.scripts}
	p.site, p.points = site, s.points
	p.driver = plan.Open(plan.Options{ID: redoubt.NodeID(p.node.Name), Cluster: p.target.Node, Site: site, Logger: p.node.Logger, Lease: lease, BeforeStart: p.recordStart})
}

// Close ends what runs in the background. No call may be under way, or follow.
func (s *Service) Close() error {
	s.watch.end()
	s.rollbacks.all.Wait()
	defer s.comparisons.roots.close()
	defer s.files.appliances.Close()
	if s.plans.driver == nil {
		return nil
	}
	return s.plans.driver.Close()
}

var _ Source = (*source.Host)(nil)

// protectedHere returns the group if its disks are protected on this host.
func protectedHere(src Source, id redoubt.GroupID) *source.Group {
	if src == nil {
		return nil
	}
	g, err := src.Group(id)
	if err != nil {
		return nil
	}
	return g
}

// caller names who asks, as the catalog keeps it.
func caller(ctx context.Context) string { return admin.Asker(ctx) }

// stamp returns t in the schema's form, nil for the zero time.
func stamp(t time.Time) *timestamppb.Timestamp {
	if t.IsZero() {
		return nil
	}
	return admin.FromNanos(t.UnixNano())
}

// errorText returns the text of err, or "" for nil.
func errorText(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

// nbdURI returns how NBD clients name an export on a unix socket.
func nbdURI(export, socket string) string { return "nbd+unix:///" + export + "?socket=" + socket }

func millis(start time.Time) uint64 { return uint64(time.Since(start).Milliseconds()) }
