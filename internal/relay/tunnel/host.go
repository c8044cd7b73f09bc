package tunnel

import (
	"context"
	"crypto/x509"
	"errors"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/complaint"
	"github.com/redoubt-dr/redoubt/internal/base/netmux"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
)

// Host is a host's ways to the secondary site: its relays in order, then the direct one if its
// list has a node. It may be used concurrently.
type Host struct {
	direct netmux.Way
	cred   *pki.Credentials
	log    *slog.Logger
	causes complaint.Causes
	listed []string // nodes
	relays []*exit
	mu     sync.Mutex // of what changes in relays
}

// exit is a relay as a host sees it.
type exit struct {
	name, addr string

	down    error    // why its line has failed; nil: it has not
	nodes   []string // that it has told last
	tunnels map[*tunnel]struct{}
}

// NewHost returns the ways of a list of nodes and relays, as netmux.SplitRelays reads it.
func NewHost(list []string, direct netmux.Way, cred *pki.Credentials, log *slog.Logger) *Host {
	relays, nodes := netmux.SplitRelays(list)
	h := &Host{direct: direct, cred: cred, log: log, listed: nodes}
	for _, addr := range relays {
		name, _ := netmux.Split(addr)
		h.relays = append(h.relays, &exit{name: name, addr: addr, tunnels: map[*tunnel]struct{}{}})
	}
	return h
}

// Nodes returns the addresses for Dial: those of the list, then those that the site and the
// relays have told. While there are none, a relay stands for any node behind it.
func (h *Host) Nodes() []string {
	h.mu.Lock()
	defer h.mu.Unlock()
	nodes := union(h.listed, h.cred.Trust().Nodes)
	for _, r := range h.relays {
		nodes = union(nodes, r.nodes)
	}
	if len(nodes) == 0 {
		for _, r := range h.relays {
			nodes = append(nodes, netmux.RelayPrefix+r.addr)
		}
	}
	return nodes
}

// Registrars returns the ports at which the host can ask for a certificate.
func (h *Host) Registrars() (addrs []string) {
	for _, r := range h.relays {
		addrs = append(addrs, r.addr)
	}
	if len(h.listed) == 0 {
		return addrs
	}
	return union(addrs, h.listed, h.cred.Trust().Nodes)
}

// Barred reports whether the host has no line, and a certificate is refused on the way to a relay.
func (h *Host) Barred() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return !slices.ContainsFunc(h.relays, func(r *exit) bool { return r.down == nil }) &&
		slices.ContainsFunc(h.relays, func(r *exit) bool { return errors.Is(r.down, redoubt.ErrDenied) })
}

// Dial is netmux.Dial for a node, by the first way that works.
func (h *Host) Dial(ctx context.Context, addr, proto string) (net.Conn, error) {
	_, relay := netmux.Split(addr)
	anyNode := len(h.listed) == 0 && strings.HasPrefix(addr, netmux.RelayPrefix)
	if anyNode {
		addr = relay // for errors only
	}
	return h.ways(anyNode).Dial(ctx, addr, proto, h.cred, pki.RoleTarget)
}

// SiteWays returns every way to every node. They ignore the address that they are given.
func (h *Host) SiteWays() (all netmux.Ways) {
	for _, addr := range h.Nodes() {
		_, hostPort := netmux.Split(addr)
		for _, way := range h.ways(len(h.listed) == 0 && strings.HasPrefix(addr, netmux.RelayPrefix)) {
			all = append(all, func(ctx context.Context, _ string) (net.Conn, error) { return way(ctx, hostPort) })
		}
	}
	return all
}

func (h *Host) ways(anyNode bool) netmux.Ways {
	h.mu.Lock()
	defer h.mu.Unlock()
	var first, last netmux.Ways
	for _, r := range h.relays {
		way := func(ctx context.Context, node string) (net.Conn, error) {
			if anyNode {
				node = ""
			}
			return h.connect(ctx, r, node)
		}
		if r.down != nil {
			last = append(last, way)
		} else {
			first = append(first, way)
		}
	}
	switch {
	case len(h.listed) == 0:
	case len(first) == 0:
		first = append(first, h.direct)
	default:
		first = append(first, h.briefly)
	}
	if len(first)+len(last) == 0 {
		return netmux.Ways{h.direct}
	}
	return slices.Concat(first, last)
}

// briefly is the direct way behind a relay that lives. Most likely the node is dead then, and a
// host without a route should get on to the next one.
func (h *Host) briefly(ctx context.Context, node string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, 1500*time.Millisecond)
	defer cancel()
	return h.direct(ctx, node)
}

// connect returns a tunnel to a node's port.
func (h *Host) connect(ctx context.Context, r *exit, node string) (net.Conn, error) {
	t, err := h.open(ctx, r, frameConnect, message{Addr: node})
	if err != nil {
		return nil, unavailable(r.name, err)
	}
	stop := t.endWith(ctx)
	_, m, err := t.receive(0)
	if !stop() {
		err = ctx.Err()
	} else if err == nil {
		err = m.refusal()
	}
	if err != nil {
		t.Close()
		return nil, unavailable(r.name, err)
	}
	return t, nil
}

// open dials a relay, and sends the first frame.
func (h *Host) open(ctx context.Context, r *exit, typ uint8, m message) (*tunnel, error) {
	c, err := h.direct.DialRelay(ctx, r.addr, netmux.ProtoSplice, h.cred)
	if err != nil {
		return nil, err
	}
	t := &tunnel{line: newLine(c), to: m.Addr}
	t.send(typ, m)
	t.forget = func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		delete(r.tunnels, t)
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	r.tunnels[t] = struct{}{}
	return t, nil
}

// Run keeps a line to each relay until ctx is done. Nodes that call are let in by port.
func (h *Host) Run(ctx context.Context, port *netmux.Mux) {
	var wg sync.WaitGroup
	defer wg.Wait()
	for _, r := range h.relays {
		wg.Go(func() {
			for pause := time.Duration(0); sleep(ctx, pause); pause = min(pause+redial, beat) {
				if err := h.attend(ctx, r, port, &wg); ctx.Err() == nil {
					h.lost(r, err)
					h.causes.Warn(h.log, time.Now(), r.name, "cannot connect to a relay", "relay", r.addr, "err", err, "hint", redoubt.Hint(err))
				}
			}
		})
	}
}

// attend holds one line until it fails.
func (h *Host) attend(ctx context.Context, r *exit, port *netmux.Mux, wg *sync.WaitGroup) error {
	l, err := h.open(ctx, r, frameLine, message{})
	if err != nil {
		return err
	}
	defer l.Close()
	defer l.endWith(ctx)()
	var vouched *x509.Certificate
	defer l.repeat(nil, func() {
		var m message
		if cert := h.cred.Certificate().Leaf; cert != vouched {
			if s, err := h.cred.Sign(voucherContext, []byte(l.Identity().String())); err == nil { // the key has just signed a handshake
				m.Voucher, vouched = &s, cert
			}
		}
		l.send(frameLine, m)
	})()
	for {
		switch typ, m, err := l.receive(silence); {
		case err != nil:
			return err
		case typ == frameLine:
			h.mu.Lock()
			r.down, r.nodes = nil, m.Nodes
			h.mu.Unlock()
		case typ == frameRing:
			l.pickUp(wg, func() {
				if t, err := h.open(ctx, r, frameAnswer, answer(m.Call, nil)); err == nil { // else the node hears that nobody answers
					port.Adopt(t)
				}
			})
		}
	}
}

// lost cuts the tunnels through a relay whose line has failed: their users find another way at
// once, and need not wait for their own timeouts.
func (h *Host) lost(r *exit, why error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if r.down == nil {
		for t := range r.tunnels {
			t.line.Close()
		}
	}
	r.down = why
}

// tunnel is a connection through a relay.
type tunnel struct {
	*line
	to     string // the far end, if it is known
	forget func() // may be nil
}

// Close implements net.Conn.
func (t *tunnel) Close() error {
	if t.forget != nil {
		t.forget()
	}
	return t.line.Close()
}

// Via returns the relay's name.
func (t *tunnel) Via() string { return t.Identity().Name }

// RemoteAddr implements net.Conn: errors shall name the peer that they are about.
func (t *tunnel) RemoteAddr() net.Addr {
	if t.to == "" {
		return t.line.RemoteAddr()
	}
	return farEnd(t.to)
}

type farEnd string

// Network implements net.Addr.
func (farEnd) Network() string { return "tcp" }

// String implements net.Addr.
func (a farEnd) String() string { return string(a) }
