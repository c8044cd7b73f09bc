package service

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	"github.com/redoubt-dr/redoubt/cluster"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/backoff"
	"github.com/redoubt-dr/redoubt/internal/base/errtext"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/rpc"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/base/version"
	"github.com/redoubt-dr/redoubt/internal/install/enrol"
	"github.com/redoubt-dr/redoubt/internal/site/document"
)

// advertised holds the address of each protected host, by the host's name. A group records its
// host's address too, but a host that has just joined has no group.
var advertised = document.Versioned[string]("host-address")

const (
	methodAdvertise = "host.advertise"
	// advertiseEvery lets a site that was restored from a backup learn the address again.
	advertiseEvery = time.Hour
	// addressChangeGap limits what one host can add to the Raft log through one node.
	addressChangeGap = 10 * time.Second

	// connectLimit is how long a host that is down delays a question to all hosts.
	connectLimit  = 3 * time.Second
	parallelHosts = 256
)

// AdvertiseAddress keeps the site informed of this host's address until ctx is done.
func (s *Service) AdvertiseAddress(ctx context.Context, site rpc.CallFunc) {
	retry := backoff.Delay{Min: time.Second, Max: time.Minute}
	for pause := time.Duration(0); uptime.Sleep(ctx, pause) == nil; {
		switch err := site(ctx, methodAdvertise, s.inventory.node.Advertise, new(struct{})); {
		case err == nil:
			pause = advertiseEvery
			retry.Reset()
		case errors.Is(err, redoubt.ErrDenied), errors.Is(err, pki.ErrNoProtocol):
			pause = 10 * retry.Next()
		default:
			pause = retry.Next()
		}
	}
}

// ServeAddresses has a node record the addresses that hosts advertise.
func (s *Service) ServeAddresses(hosts *rpc.Server) {
	var changed sync.Map // the time of each host's last change, by name
	rpc.HandleJSON(hosts, methodAdvertise, func(ctx context.Context, host pki.Identity, addr string) (struct{}, error) {
		if host.Role != pki.RoleSource && host.Role != pki.RoleTarget { // A node may be a host too.
			return struct{}{}, fmt.Errorf("%s is not a protected host: %w", host, redoubt.ErrDenied)
		}
		if _, _, err := net.SplitHostPort(addr); err != nil || len(addr) > 300 {
			return struct{}{}, fmt.Errorf("the address is not HOST:PORT: %w", redoubt.ErrInvalid)
		}
		node := s.inventory.target.Node
		if old, _ := advertised.Value(node.Catalog(), host.Name); old == addr {
			return struct{}{}, nil
		}
		if last, ok := changed.Load(host.Name); ok && time.Since(last.(time.Time)) < addressChangeGap {
			return struct{}{}, fmt.Errorf("%s has only just changed its address: %w", host, redoubt.ErrUnavailable)
		}
		changed.Store(host.Name, time.Now())
		return struct{}{}, node.Amend(ctx, func(c *catalog.Catalog) ([]catalog.Document, error) { return advertised.Put(c, host.Name, &addr) })
	})
}

// member is a daemon that a node can call.
type member struct {
	pki.Identity
	addr  string // empty: it has never reported one
	alias string // what operators call it, if not Name
	// unlisted means that only its advertised address is known: its certificate was issued by hand
	// and it has no group, or it was removed. It is left out of answers unless it responds.
	unlisted bool
}

// protectedHosts returns the hosts of the site, sorted by name. It needs no quorum.
func (t *Target) protectedHosts(ctx context.Context) ([]member, error) {
	ctx, _ = cluster.ReadOnly(ctx)
	enrolled, _, err := t.Registrar.Hosts(ctx)
	if err != nil {
		return nil, err
	}
	c := t.Node.Catalog()
	hosts := map[string]member{}
	for _, d := range c.Documents(advertised.Kind) {
		if addr, _ := advertised.Decode(d); addr != nil { // Health reports a document that cannot be read.
			hosts[d.Name] = member{addr: *addr, unlisted: true}
		}
	}
	for _, h := range enrolled {
		if h.Role != pki.RoleSource {
			continue
		}
		if h.State != enrol.Approved {
			delete(hosts, h.Name)
			continue
		}
		m := member{addr: hosts[h.Name].addr, alias: h.Alias}
		for _, id := range h.Groups {
			g, _ := c.Group(id)
			m.addr = cmp.Or(m.addr, g.SourceAddr)
		}
		hosts[h.Name] = m
	}
	var out []member
	for _, name := range slices.Sorted(maps.Keys(hosts)) {
		m := hosts[name]
		m.Identity = pki.Identity{Role: pki.RoleSource, Name: name}
		if n, ok := c.Node(redoubt.NodeID(name)); ok && n.Addr == m.addr {
			m.Role = pki.RoleTarget
		}
		out = append(out, m)
	}
	return out, nil
}

// protectedHost returns the host that an operator calls name.
func (t *Target) protectedHost(ctx context.Context, name string) (member, error) {
	all, err := t.protectedHosts(ctx)
	if err != nil {
		return member{}, err
	}
	for _, m := range all {
		if name != "" && (m.Name == name || m.alias == name) {
			m.unlisted = false
			return m, nil
		}
	}
	return member{}, &redoubt.Error{Op: "find protected host", Object: name, Err: redoubt.ErrNotFound, Hint: "run `redoubt host list` to see the hosts"}
}

// connect returns a client of m, or fails within connectLimit if m cannot be reached.
func (p *peers) connect(ctx context.Context, m member) (*admin.Client, error) {
	return p.connectWithin(ctx, m, connectLimit)
}

func (p *peers) connectWithin(ctx context.Context, m member, limit time.Duration) (*admin.Client, error) {
	if m.addr == "" {
		return nil, &redoubt.Error{Op: "connect to", Object: m.Name, Err: fmt.Errorf("the host has never reported its address: %w", redoubt.ErrUnavailable),
			Hint: "start redoubtd on " + m.Name + ", or upgrade it to the version of the nodes"}
	}
	limited, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	if err := p.probe(limited, m.Identity, m.addr); err != nil {
		hint := "check that redoubtd is running on " + m.Name + "; if it is, " + admin.FirewallHint(m.Name, m.addr)
		if errors.Is(err, redoubt.ErrDenied) || errors.Is(err, version.ErrTooOld) {
			hint = cmp.Or(redoubt.Hint(err), hint)
		}
		return nil, &redoubt.Error{Op: "connect to", Object: m.Name, Hint: hint,
			Err: redoubt.NewRemoteError(fmt.Sprintf("%s cannot connect to %s at %s: %v", p.self, m.Name, m.addr, causeText(err)), redoubt.ErrUnavailable)}
	}
	return p.forward(ctx, m.addr, m.Identity)
}

// causeText describes an error without the operations that led to it.
func causeText(err error) string {
	_, cause := errtext.Split(err)
	return errtext.Describe(cause)
}
