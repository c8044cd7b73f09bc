package tunnel

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/redoubt-dr/redoubt/internal/base/complaint"
	"github.com/redoubt-dr/redoubt/internal/base/netmux"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
)

// Relay is the middle of tunnels. It may be used concurrently.
type Relay struct {
	direct     netmux.Way
	cred       *pki.Credentials
	log        *slog.Logger
	causes     complaint.Causes
	listed     []string
	port       *netmux.Mux
	listener   net.Listener
	calls      calls
	turn       atomic.Uint32 // of the nodes, for those who ask for any
	applicants chan struct{}

	mu      sync.Mutex
	hosts   []*guest // the oldest line first
	uplinks map[string]*uplink
	told    []string // nodes, by the last one that had news
}

// guest is a host's line at the relay.
type guest struct {
	*line
	voucher *pki.Signature // under Relay.mu
}

// NewRelay returns one that serves at port, and leads to the site of these nodes.
func NewRelay(port *netmux.Mux, nodes []string, direct netmux.Way, cred *pki.Credentials, log *slog.Logger) *Relay {
	return &Relay{direct: direct, cred: cred, log: log, listed: nodes, port: port, listener: port.Listener(netmux.ProtoSplice, pki.RoleSource, pki.RoleTarget),
		applicants: make(chan struct{}, maxApplicants), uplinks: map[string]*uplink{}}
}

// Nodes returns the addresses of the site: those that are listed, and those that it has told.
// The relay connects to no other.
func (r *Relay) Nodes() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return union(r.listed, r.cred.Trust().Nodes, r.told)
}

// Run serves until ctx is done, and ends all tunnels then.
func (r *Relay) Run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	r.port.PassApplicantsOn(func(c net.Conn, hello []byte) { r.passOn(ctx, c, hello) })
	wg.Go(func() { r.keepUplinks(ctx) })
	r.calls.accept(ctx, r.listener, func(l *line, typ uint8, m message) {
		switch typ {
		case frameLine:
			r.attend(&guest{line: l})
		case frameConnect:
			node, err := r.connect(ctx, m.Addr)
			l.send(frameAnswer, answer("", err))
			if err == nil {
				splice(ctx, l, node)
			}
		}
	})
}

// connect returns a connection to the port of this node; without an address, of any.
func (r *Relay) connect(ctx context.Context, addr string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, silence) // before the host gives up, so that it hears why
	defer cancel()
	switch ports := r.ports(); {
	case addr == "":
		return netmux.Race(ctx, r.inTurn(ports), r.direct)
	case slices.Contains(ports, addr):
		return r.direct(ctx, addr)
	}
	return nil, fmt.Errorf("the relay does not know %.260s as a node of the secondary site; if it is one, add exactly this address to relay.targets", addr)
}

// ports is Nodes without names.
func (r *Relay) ports() []string {
	nodes := r.Nodes()
	for i := range nodes {
		_, nodes[i] = netmux.Split(nodes[i])
	}
	return nodes
}

// inTurn begins with another node each time: one may answer, and be of no use.
func (r *Relay) inTurn(nodes []string) []string {
	i := (r.turn.Add(1) - 1) % uint32(max(1, len(nodes)))
	return slices.Concat(nodes[i:], nodes[:i])
}

// attend holds a host's line until it fails.
func (r *Relay) attend(g *guest) {
	r.change(func() { r.hosts = append(r.hosts, g) })
	defer r.change(func() { r.hosts = slices.DeleteFunc(r.hosts, func(o *guest) bool { return o == g }) })
	defer g.repeat(nil, func() { g.send(frameLine, message{Nodes: r.Nodes()}) })()
	for {
		_, m, err := g.receive(silence)
		if err != nil {
			return
		}
		if m.Voucher == nil {
			continue
		}
		// It goes over the link: a host cannot send there what it likes, as often as it likes.
		if g.voucher != nil && slices.Equal(g.voucher.Certificate, m.Voucher.Certificate) {
			continue
		}
		if by, err := r.cred.WhoSigned(voucherContext, []byte(r.cred.Identity().String()), *m.Voucher); err != nil || by != g.Identity() {
			return
		}
		r.change(func() { g.voucher = m.Voucher })
	}
}

// change changes r.hosts, and has the nodes told.
func (r *Relay) change(f func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	f()
	for _, u := range r.uplinks {
		u.wake.Ring()
	}
}

// lineOf returns the line of a host, or nil. If a copy of it has one too, that is the one which
// comes from addr, else the older.
func (r *Relay) lineOf(host, addr string) (found *line) {
	ip, _, _ := net.SplitHostPort(addr)
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, g := range r.hosts {
		from, _, _ := net.SplitHostPort(g.RemoteAddr().String())
		if g.Identity() == (pki.Identity{Role: pki.RoleSource, Name: host}) && (found == nil || from == ip) {
			found = g.line
		}
	}
	return found
}
