package service

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	"github.com/redoubt-dr/redoubt/admin/v1/adminv1connect"
	"github.com/redoubt-dr/redoubt/cluster"
	"github.com/redoubt-dr/redoubt/internal/base/netmux"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/site/states"
)

// peers finds the nodes that know more than this one in the catalog of a master
// target, and returns clients of them. The caller closes a client.
type peers struct {
	self    string // the name of this node
	cred    *pki.Credentials
	direct  netmux.Way // may be nil
	cluster *cluster.Node
	ways    func(pki.Identity) netmux.Ways // may be nil
	silent  silentHosts
}

// node returns a client of a master target, or nil if that is this one or none is named.
func (p *peers) node(ctx context.Context, at redoubt.NodeID) (*admin.Client, error) {
	if at == "" || at == redoubt.NodeID(p.self) {
		return nil, nil
	}
	n, ok := p.cluster.Catalog().Node(at)
	if !ok {
		return nil, &redoubt.Error{Op: "find node", Object: string(at), Err: redoubt.ErrNotFound, Hint: "run `redoubt node list` to see the nodes"}
	}
	return p.forward(ctx, n.Addr, pki.Identity{Role: pki.RoleTarget, Name: string(at)})
}

// writer returns a client of the master target that exports the group, or nil if this
// node has to answer: it exports the group itself, no node does, or the one that does
// is gone.
func (p *peers) writer(ctx context.Context, id redoubt.GroupID) (*admin.Client, error) {
	if from, ok := admin.PeerFrom(ctx); ok && from.Name != "" && from.Role == pki.RoleTarget {
		return nil, nil // forwarded already
	}
	g, ok := p.cluster.Catalog().Group(id)
	if !ok {
		return nil, nil
	}
	at, ok := states.Writer(g.Writer).Node()
	if !ok || !p.cluster.Alive(redoubt.NodeID(at)) {
		return nil, nil
	}
	return p.node(ctx, redoubt.NodeID(at))
}

// silentWriter returns the other master target that writes a group and does not
// answer, or nothing.
func (p *peers) silentWriter(writer string) string {
	at, _ := states.Writer(writer).Node()
	if p.cluster == nil || at == p.self || p.cluster.Alive(redoubt.NodeID(at)) {
		return ""
	}
	if p.cluster.Connected(redoubt.NodeID(at)) { // Only this node's link to it is down.
		return ""
	}
	return at
}

// source returns a client of the host that protects the group.
func (p *peers) source(ctx context.Context, id redoubt.GroupID) (*admin.Client, error) {
	g, ok := p.cluster.Catalog().Group(id)
	if !ok {
		return nil, noGroup(id)
	}
	return p.host(ctx, id, g.Source, g.SourceAddr)
}

// host returns a client of a present or former host of the group.
func (p *peers) host(ctx context.Context, id redoubt.GroupID, name, addr string) (*admin.Client, error) {
	if addr == "" {
		return nil, &redoubt.Error{Op: "contact the host of group", Object: string(id), Err: redoubt.ErrUnavailable, Hint: "the host has not reported an address: set listen and advertise in its redoubtd.yaml"}
	}
	return p.forward(ctx, addr, pki.Identity{Role: pki.RoleSource, Name: name})
}

type client = adminv1connect.AdminServiceClient

// call is a method of the schema's client.
type call[Q, A any] func(c client, ctx context.Context, request Q) (*A, error)

// callOnce makes one call with c, and closes it. A timeout of 0 means no limit.
func callOnce[Q, A any](ctx context.Context, c *admin.Client, timeout time.Duration, method call[Q, A], request Q) (*A, error) {
	defer c.Close()
	if timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, timeout)
		defer cancel()
	}
	return method(c, ctx, request)
}

// callHost sends a request to the host that protects its group.
func callHost[Q interface{ GetGroup() string }, A any](ctx context.Context, p *peers, timeout time.Duration, method call[Q, A], request Q) (*A, error) {
	c, err := p.source(ctx, redoubt.GroupID(request.GetGroup()))
	if err != nil {
		return nil, err
	}
	return callOnce(ctx, c, timeout, method, request)
}

// callDaemon sends a request of this node's own to a node or a host.
func callDaemon[Q, A any](ctx context.Context, p *peers, name redoubt.NodeID, timeout time.Duration, method call[Q, A], request Q) (*A, error) {
	c, err := p.any(name)
	if err != nil {
		return nil, err
	}
	return callOnce(ctx, c, timeout, method, request)
}

// writingSource is source for a group that its source writes.
func (p *peers) writingSource(ctx context.Context, id redoubt.GroupID) (*admin.Client, error) {
	if g, ok := p.cluster.Catalog().Group(id); ok && !states.Writer(g.Writer).IsHost() {
		return nil, &redoubt.Error{Op: "find the host that serves the disks of group", Object: string(id), Err: fmt.Errorf("the group has failed over, and its disks are now served by %s: %w", g.Writer, redoubt.ErrState),
			Hint: "only groups that run on their protected hosts can be bookmarked or have files restored there; `redoubt files get` copies files to any computer"}
	}
	return p.source(ctx, id)
}

// any returns a client of a master target or of a group's source. The call is this
// node's own: it is forwarded for no client.
func (p *peers) any(node redoubt.NodeID) (*admin.Client, error) {
	c := p.cluster.Catalog()
	if n, ok := c.Node(node); ok && n.State.Member() {
		return p.dial("https://"+n.Addr, pki.Identity{Role: pki.RoleTarget, Name: string(node)})
	}
	for _, g := range c.Groups() {
		if g.Source == string(node) && g.SourceAddr != "" {
			return p.dial("https://"+g.SourceAddr, pki.Identity{Role: pki.RoleSource, Name: g.Source})
		}
	}
	return nil, &redoubt.Error{Op: "find node", Object: string(node), Err: redoubt.ErrNotFound, Hint: "specify a node of the secondary site or a protected host"}
}

// forward returns a client of another node for the call of ctx, unless the call has
// come here a second time.
func (p *peers) forward(ctx context.Context, addr string, peer pki.Identity) (*admin.Client, error) {
	return admin.Forward(ctx, p.self, "https://"+addr, func(target string) (*admin.Client, error) {
		return p.dial(target, peer)
	})
}

// dial returns a client of a peer that may be behind a relay.
func (p *peers) dial(target string, peer pki.Identity) (*admin.Client, error) {
	c, err := admin.DialPeer(target, peer, p.cred)
	if err == nil && p.direct != nil {
		c.UseDialer(p.direct)
	}
	if err == nil && p.ways != nil {
		c.UseWays(p.ways(peer))
	}
	return c, err
}

func noGroup(id redoubt.GroupID) error {
	return &redoubt.Error{Op: "find group", Object: string(id), Err: redoubt.ErrNotFound, Hint: "run `redoubt group list` to see the groups"}
}

// askEach calls ask for all items, for at most limit at a time, and returns the answers in their order.
func askEach[T, A any](items []T, limit int, ask func(T) A) []A {
	answers := make([]A, len(items))
	var calls sync.WaitGroup
	slots := make(chan struct{}, limit)
	for i, item := range items {
		slots <- struct{}{}
		calls.Go(func() {
			defer func() { <-slots }()
			answers[i] = ask(item)
		})
	}
	calls.Wait()
	return answers
}
