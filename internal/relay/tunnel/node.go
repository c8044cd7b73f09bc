package tunnel

import (
	"context"
	"net"
	"slices"
	"sync"

	"github.com/redoubt-dr/redoubt/internal/base/netmux"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
)

// Node is a node's ways to hosts. It may be used concurrently.
type Node struct {
	direct   netmux.Way
	cred     *pki.Credentials
	members  func() []string
	listener net.Listener
	calls    calls

	mu     sync.Mutex
	relays []*entrance // the newest line first: an old one may be dead
}

// entrance is a relay's line at a node.
type entrance struct {
	*line
	hosts map[string]bool // that vouch for it, as ROLE/NAME; under Node.mu
}

// NewNode returns one that takes lines at port, and tells relays the addresses of the members.
func NewNode(port *netmux.Mux, members func() []string, direct netmux.Way, cred *pki.Credentials) *Node {
	return &Node{direct: direct, cred: cred, members: members, listener: port.Listener(netmux.ProtoCallback, pki.DaemonRoles()...)}
}

// Run serves relays until ctx is done.
func (n *Node) Run(ctx context.Context) {
	n.calls.accept(ctx, n.listener, func(l *line, typ uint8, _ message) {
		if typ == frameLine {
			n.attend(&entrance{l, map[string]bool{}})
		}
	})
}

// attend holds a relay's line until it fails.
func (n *Node) attend(e *entrance) {
	e.ExpectReader()
	n.change(func() { n.relays = slices.Insert(n.relays, 0, e) })
	defer n.change(func() { n.relays = slices.DeleteFunc(n.relays, func(o *entrance) bool { return o == e }) })
	var told []string
	defer e.repeat(nil, func() {
		if now := n.members(); !slices.Equal(now, told) {
			told = now
			e.send(frameLine, message{Nodes: now})
		}
	})()
	for {
		switch _, m, err := e.receive(0); {
		case err != nil:
			return
		case m.Voucher == nil:
			n.change(func() { delete(e.hosts, m.Gone) })
		default:
			if host, err := n.cred.WhoSigned(voucherContext, []byte(e.Identity().String()), *m.Voucher); err == nil { // else it could not connect either
				n.change(func() { e.hosts[host.String()] = true })
			}
		}
	}
}

func (n *Node) change(f func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	f()
}

// Ways returns those to a host: through the relays that it is connected to, then the direct one.
// It returns none if there is no such relay.
func (n *Node) Ways(host pki.Identity) (ways netmux.Ways) {
	n.mu.Lock()
	defer n.mu.Unlock()
	seen := map[pki.Identity]bool{}
	for _, e := range n.relays {
		if !e.hosts[host.String()] || seen[e.Identity()] {
			continue
		}
		seen[e.Identity()] = true
		ways = append(ways, func(ctx context.Context, addr string) (net.Conn, error) {
			l, err := n.calls.ring(ctx, e.line, message{Host: host.Name, Addr: addr})
			if err != nil {
				return nil, unavailable(e.Identity().Name, err)
			}
			return &tunnel{line: l, to: addr}, nil
		})
	}
	if len(ways) == 0 {
		return nil
	}
	return append(ways, n.direct)
}
