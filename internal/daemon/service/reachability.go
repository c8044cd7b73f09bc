package service

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/netmux"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/rpc"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/base/version"
	"github.com/redoubt-dr/redoubt/internal/site/health"
)

// A host connects to the site to replicate, so a firewall in the other direction goes unnoticed
// until the site has to connect to the host for a failback. Two checks find it earlier:
//
//   - Each master target regularly connects to the hosts that replicate to the site (ProbeHosts).
//     This needs nothing of the host, so it works with every version.
//   - A host that has just joined has no group yet, and asks the master targets to connect to it
//     (CheckReachability).
type reachability struct {
	node  Node
	peers *peers

	site  *rpc.Pool       // calls the master targets; nil unless this is a source or a runner
	nodes func() []string // their addresses

	mu      sync.Mutex
	blocked map[hostAddress]error // hosts that run and cannot be reached, and why
	dialing sync.Map              // the pki.Identity of each host whose dial-back is under way
}

type hostAddress struct{ name, addr string }

const (
	probeTick  = 5 * time.Second // between probes of a host that cannot be reached
	probeEvery = time.Minute     // between probes of one that can
	// probeFailures is how many probes in a row must fail, so that a restart raises no warning.
	probeFailures  = 3
	parallelProbes = 32

	methodDialBack = "host.dial-back"
)

// probe connects to a host as reverse replication or an order for a runner would, and hangs up.
func (p *peers) probe(ctx context.Context, host pki.Identity, addr string) error {
	if addr == "" {
		return fmt.Errorf("the host has no advertised address: %w", redoubt.ErrUnavailable)
	}
	var ways netmux.Ways
	if p.ways != nil {
		ways = p.ways(host)
	}
	if len(ways) == 0 && p.direct != nil {
		ways = netmux.Ways{p.direct}
	}
	proto := netmux.ProtoShip
	if host.Role == pki.RoleRunner {
		proto = netmux.ProtoRunner
	}
	c, err := ways.Dial(ctx, netmux.At(host.Name, addr), proto, p.cred, host.Role)
	if err == nil {
		_ = c.Close() // Nothing was sent.
	}
	return err
}

func (p *peers) probeSource(ctx context.Context, g catalog.Group) error {
	return p.probe(ctx, pki.Identity{Role: pki.RoleSource, Name: g.Source}, g.SourceAddr)
}

// unreachableHost describes a failed probe of a host that runs.
func unreachableHost(node, host, addr string, err error) health.Reason {
	t := health.HostUnreachable.New(node, host, err).WithHint(admin.FirewallHint(host, addr))
	if hint := redoubt.Hint(err); hint != "" && (errors.Is(err, redoubt.ErrDenied) || errors.Is(err, version.ErrTooOld)) {
		t.Hint = hint
	}
	return t
}

// hostProbes is what ProbeHosts knows of one host.
type hostProbes struct {
	heard    time.Time // its last heartbeat, by the clock of the node that received it
	next     time.Time
	failures int
	err      error
}

// ProbeHosts checks until ctx is done that this master target can connect to the hosts that
// replicate to the site. A host is probed only if it has been heard since the last round: one that
// is off already has a warning.
func (s *assessor) ProbeHosts(ctx context.Context) {
	known := map[hostAddress]*hostProbes{}
	for uptime.Sleep(ctx, probeTick) == nil {
		heard := s.lastHeard()
		maps.DeleteFunc(known, func(h hostAddress, _ *hostProbes) bool { return heard[h].IsZero() })
		var due []hostAddress
		for h, last := range heard {
			state := known[h]
			if state == nil {
				state = &hostProbes{}
				known[h] = state
			}
			if last.Equal(state.heard) {
				state.failures = 0
				continue
			}
			if state.heard = last; !time.Now().Before(state.next) {
				due = append(due, h)
			}
		}
		askEach(due, parallelProbes, func(h hostAddress) error {
			state := known[h]
			state.failures++
			if state.err = s.peers.probe(ctx, pki.Identity{Role: pki.RoleSource, Name: h.name}, h.addr); state.err == nil {
				state.failures, state.next = 0, time.Now().Add(probeEvery)
			}
			return state.err
		})
		blocked := map[hostAddress]error{}
		for h, state := range known {
			if state.failures >= probeFailures {
				blocked[h] = state.err
			}
		}
		s.reach.mu.Lock()
		s.reach.blocked = blocked
		s.reach.mu.Unlock()
	}
}

// lastHeard returns the newest heartbeat of each host that writes a group.
func (s *assessor) lastHeard() map[hostAddress]time.Time {
	heard := map[hostAddress]time.Time{}
	c := s.target.Node.Catalog()
	for _, g := range c.Groups() {
		if _, isNode := c.Node(redoubt.NodeID(g.Source)); isNode || g.Writer != catalog.SourceWriter(g.Source) {
			continue
		}
		h := hostAddress{g.Source, g.SourceAddr}
		if _, _, last := s.target.Store.Head(g.ID); last.After(heard[h]) {
			heard[h] = last
		}
	}
	return heard
}

// unreachable warns of a group whose host replicates and cannot be reached from this node.
func (s *assessor) unreachable(id redoubt.GroupID) []health.Reason {
	g, _ := s.target.Node.Catalog().Group(id)
	s.reach.mu.Lock()
	err := s.reach.blocked[hostAddress{g.Source, g.SourceAddr}]
	s.reach.mu.Unlock()
	if _, _, heard := s.target.Store.Head(id); err == nil || time.Since(heard) >= contactFresh {
		return nil
	}
	return []health.Reason{unreachableHost(s.node.Name, g.Source, g.SourceAddr, err)}
}

// dialBack is the answer to methodDialBack. It does not say why a connection failed, because the
// caller chooses the address, and a protected host must not explore the secondary's network.
type dialBack struct {
	Node    string `json:"node"`
	Reached bool   `json:"reached"`
}

// ServeDialBack has a master target connect to each host that asks for it.
func (s *reachability) ServeDialBack(hosts *rpc.Server) {
	rpc.HandleJSON(hosts, methodDialBack, func(ctx context.Context, host pki.Identity, addr string) (*dialBack, error) {
		if host.Role != pki.RoleSource && host.Role != pki.RoleRunner {
			return nil, fmt.Errorf("%s is neither a protected host nor a runner: %w", host, redoubt.ErrDenied)
		}
		if _, _, err := net.SplitHostPort(addr); err != nil || len(addr) > 300 {
			return nil, fmt.Errorf("the address is not HOST:PORT: %w", redoubt.ErrInvalid)
		}
		if _, busy := s.dialing.LoadOrStore(host, true); busy {
			return nil, fmt.Errorf("another connection test to %s is in progress: %w", host, redoubt.ErrUnavailable)
		}
		defer s.dialing.Delete(host)
		// A host that has just started may not have its line to a relay yet.
		reached := retryFor(ctx, dialBackWait, func() bool { return s.peers.probe(ctx, host, addr) == nil })
		return &dialBack{Node: s.node.Name, Reached: reached}, nil
	})
}

// dialBackWait is for how long a master target begins new attempts to connect.
const dialBackWait = 4 * time.Second

// UseSite says how a source or a runner calls the master targets. It is called before the first request.
func (s *reachability) UseSite(site *rpc.Pool, nodes func() []string) { s.site, s.nodes = site, nodes }

// CheckReachability has the master targets connect to this host now. Those that do not answer, or
// are too old to know the request, are left out.
func (s *reachability) CheckReachability(ctx context.Context, _ *adminv1.CheckReachabilityRequest) (*adminv1.CheckReachabilityResponse, error) {
	out := &adminv1.CheckReachabilityResponse{}
	if s.site == nil {
		return out, nil
	}
	answers := askEach(s.nodes(), parallelHosts, func(addr string) (answer dialBack) {
		node := rpc.Any{Pool: s.site, Addrs: func() []string { return []string{addr} }, Patience: 5 * dialBackWait}
		if err := node.Call(ctx, methodDialBack, s.node.Advertise, &answer); err != nil {
			s.node.Logger.Debug("a node did not run the requested connection test to this host", "node", addr, "err", err)
		}
		return answer
	})
	var failed []string
	for _, a := range answers {
		if a.Node != "" && !a.Reached {
			failed = append(failed, a.Node)
		}
	}
	if len(failed) > 0 {
		effect := "a failback would not work"
		if s.node.Credentials.Identity().Role == pki.RoleRunner {
			effect = "this runner cannot start VMs"
		}
		slices.Sort(failed)
		out.Warnings = []string{fmt.Sprintf("%s cannot connect to this host at %s, so %s; %s",
			strings.Join(slices.Compact(failed), ", "), s.node.Advertise, effect, admin.FirewallHint(s.node.Name, s.node.Advertise))}
	}
	return out, ctx.Err()
}
