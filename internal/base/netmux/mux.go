package netmux

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/complaint"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
)

// Limits bound what connections can cost, unauthenticated ones above all.
type Limits struct {
	Handshake     time.Duration // from accept to a finished handshake; default 10 s
	MaxHandshakes int           // at once: one more ends the oldest; default 1024
	Conns         int           // connections open at once after their handshake, all protocols; default 4096
	PerPeer       int           // of Conns, those of one identity; default a quarter
}

// Mux owns a node's port. Its methods may be called concurrently.
type Mux struct {
	l       net.Listener
	cred    *pki.Credentials
	log     *slog.Logger
	limits  Limits
	closing chan struct{}
	once    sync.Once
	wg      sync.WaitGroup
	ready   atomic.Bool

	applicants atomic.Pointer[func(*tls.Conn)]
	passOn     atomic.Pointer[func(net.Conn, []byte)]

	mu     sync.Mutex
	protos map[string]*listener
	places

	complaints struct{ handshakes, peers complaint.Account }
}

// Listen opens the port at addr and begins to accept.
func Listen(addr string, cred *pki.Credentials, log *slog.Logger) (*Mux, error) {
	return ListenLimits(addr, cred, log, Limits{})
}

// ListenLimits is Listen with limits other than the default.
func ListenLimits(addr string, cred *pki.Credentials, log *slog.Logger, lim Limits) (*Mux, error) {
	l, err := ListenTCP(addr)
	if err != nil {
		return nil, err
	}
	return Serve(l, cred, log, lim), nil
}

// ListenTCP is Bind with an error for operators.
func ListenTCP(addr string) (net.Listener, error) {
	l, err := Bind(addr)
	if err != nil {
		return nil, &redoubt.Error{Op: "listen on", Object: addr, Err: err, Hint: "check whether another program is using the port"}
	}
	return l, nil
}

// Serve begins to accept on l, which the Mux owns from now on.
func Serve(l net.Listener, cred *pki.Credentials, log *slog.Logger, lim Limits) *Mux {
	if lim.Handshake <= 0 {
		lim.Handshake = 10 * time.Second
	}
	if lim.Conns <= 0 {
		lim.Conns = 4096
	}
	if lim.MaxHandshakes <= 0 {
		lim.MaxHandshakes = 1024
	}
	if lim.PerPeer <= 0 {
		lim.PerPeer = max(1, lim.Conns/4)
	}
	m := &Mux{l: l, cred: cred, log: log, limits: lim, closing: make(chan struct{}),
		protos: map[string]*listener{}, places: places{open: map[*trackedConn]struct{}{}, of: map[pki.Identity]int{}}}
	m.wg.Go(m.accept)
	return m
}

// Addr returns the port's address.
func (m *Mux) Addr() net.Addr { return m.l.Addr() }

// Listener returns the listener of one protocol. Peers whose role is not among
// roles are refused with a reason (no roles: any role; the server then checks
// Conn.Identity itself). Until a protocol has a listener it is not offered. A
// second call for the same protocol replaces the first, whose listener closes.
// Connections are *Conn, those of ProtoAdmin *tls.Conn.
func (m *Mux) Listener(proto string, roles ...pki.Role) net.Listener {
	l := newListener(m.l.Addr(), roles)
	m.mu.Lock()
	defer m.mu.Unlock()
	if old := m.protos[proto]; old != nil {
		old.Close()
	}
	m.protos[proto] = l
	select {
	case <-m.closing:
		l.Close()
	default:
	}
	return l
}

// Ready says that every protocol of this node has its listener: who asks for another
// one from now on is mistaken, not early, and the log says so.
func (m *Mux) Ready() { m.ready.Store(true) }

// Close closes the port, all its listeners and all connections that it has
// accepted, and waits for its goroutines.
func (m *Mux) Close() error {
	var err error
	m.once.Do(func() {
		close(m.closing)
		err = m.l.Close()
		m.mu.Lock()
		for _, l := range m.protos {
			l.Close()
		}
		for t := range m.open {
			t.Conn.Close()
		}
		m.mu.Unlock()
	})
	m.wg.Wait()
	return err
}

func (m *Mux) accept() {
	for {
		c, err := m.l.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil {
			// Out of descriptors, most likely: wait for some to be given back.
			m.complaints.handshakes.Warn(m.log, time.Now(), "cannot accept connections", "addr", m.l.Addr().String(), "err", err, "hint", redoubt.Hint(err))
			select {
			case <-time.After(100 * time.Millisecond):
			case <-m.closing:
				return
			}
			continue
		}
		m.Adopt(c)
	}
}

// handshake takes a connection up to the point where its server has it.
func (m *Mux) handshake(t *trackedConn) {
	defer m.wg.Done()
	peerAddr := t.RemoteAddr().String()
	account := &m.complaints.handshakes
	complain := func(msg string, err error) {
		account.Warn(m.log, time.Now(), msg, "peer", peerAddr, "err", err, "hint", redoubt.Hint(err))
	}
	refuse := func(msg string, err error) {
		complain(msg, err)
		t.Close()
	}
	tune(t.TCP(), userTimeout)
	_ = t.SetDeadline(time.Now().Add(m.limits.Handshake))
	pc, err := sniff(t)
	if errors.Is(err, errPlainText) {
		tellPlainText(pc)
		refuse("refused a client that does not use TLS", &redoubt.Error{Op: "accept", Object: peerAddr, Err: err, Hint: "this port requires TLS 1.3 with a client certificate"})
		return
	}
	if err != nil {
		t.Close() // a port scanner or a health check: connected and left
		m.log.Debug("connection closed before the TLS handshake", "peer", peerAddr, "err", err)
		return
	}
	below := newBatch(pc, t.TCP())
	if m.passedOn(below) {
		t.Close()
		return
	}
	starting := !m.ready.Load() // read first, so that the offer is complete if this is false
	offered, said := m.offered(), heard{}
	cfg := m.cred.ServerTLS(offered...)
	if starting {
		hangUpIfEarly(cfg, offered, t)
	}
	m.letApplicantsIn(cfg)
	hear(cfg, &said)
	tc := tls.Server(below, cfg)
	if err := tc.Handshake(); err != nil {
		if errors.Is(err, errEarly) {
			m.log.Debug("closed a peer's connection, because this daemon is still starting and does not serve the requested protocol yet", "peer", peerAddr, "err", err)
			return
		}
		m.cred.Refused(err)
		refuse("tls handshake failed", pki.Explain(err))
		return
	}
	account = &m.complaints.peers
	state := tc.ConnectionState()
	if state.NegotiatedProtocol == ProtoJoin {
		(*m.applicants.Load())(tc)
		t.Close()
		return
	}
	peer, err := pki.PeerIdentity(state)
	if err != nil {
		refuse("the peer's certificate has no Redoubt identity", err)
		return
	}
	proto := state.NegotiatedProtocol
	l := m.listener(proto)
	if l == nil {
		refuse("the peer requested an unknown protocol", fmt.Errorf("this daemon does not serve the protocol %q: %w", proto, redoubt.ErrNotFound))
		return
	}
	admin := isAdmin(proto)
	if err = l.allows(peer, proto); err == nil {
		err = m.sameCluster(t, proto, said.cluster)
	}
	if err == nil {
		err = m.admit(t, peer)
	}
	if err != nil {
		complain("refused a connection from a peer", err)
	} else if !admin { // The screen logs its own refusals.
		err = m.screen(t, pki.Contact{Peer: peer, Key: pki.KeyOf(state.PeerCertificates[0]), Release: said.release})
	}
	if err != nil {
		if !admin {
			_ = sendGreeting(tc, err)
			_ = tc.CloseWrite()
		}
		t.Close()
		return
	}
	var out net.Conn = tc
	if !admin {
		if err := sendGreeting(tc, nil); err != nil {
			refuse("cannot send the first message on a connection that a peer opened", err)
			return
		}
		out = &Conn{Conn: tc, peer: peer, proto: proto, below: below}
	}
	tune(t.TCP(), patience(proto))
	_ = tc.SetDeadline(time.Time{})
	m.guard(t, state, peer)
	if !l.deliver(out, m.closing) {
		t.Close()
	}
}

var errEarly = errors.New("the protocol has no listener yet")

// hangUpIfEarly makes the handshake close c if the client asks for none of the offered protocols.
// The client then retries as after any outage. A TLS alert would tell it that the protocol is never
// served here, which released versions report as a refusal.
func hangUpIfEarly(cfg *tls.Config, offered []string, c net.Conn) {
	next := cfg.GetConfigForClient
	cfg.GetConfigForClient = func(h *tls.ClientHelloInfo) (*tls.Config, error) {
		if len(h.SupportedProtos) > 0 && !slices.ContainsFunc(h.SupportedProtos, func(p string) bool { return slices.Contains(offered, p) }) {
			c.Close()
			return nil, errEarly
		}
		return next(h)
	}
}

// screen applies the credentials' pki.Screen to an accepted connection.
func (m *Mux) screen(t *trackedConn, c pki.Contact) error {
	c.Remote, c.Close = t.RemoteAddr(), func() { t.Close() }
	release, err := m.cred.Screen(context.Background(), c)
	if err == nil {
		m.releaseOnClose(t, release)
	}
	return err
}

// guard ends the connection when its peer would not get in any more.
func (m *Mux) guard(t *trackedConn, state tls.ConnectionState, peer pki.Identity) {
	release := m.cred.Guard(state, func(why error) {
		if !errors.Is(why, net.ErrClosed) {
			m.log.Warn("closing a connection, because the peer's certificate is no longer accepted", "peer", peer.String(), "addr", t.RemoteAddr().String(), "err", why, "hint", redoubt.Hint(why))
		}
		t.Close()
	})
	m.releaseOnClose(t, release)
}

// releaseOnClose has release called when t is closed, or now if it is closed already.
func (m *Mux) releaseOnClose(t *trackedConn, release func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if _, open := m.open[t]; !open {
		release()
		return
	}
	t.releases = append(t.releases, release)
}

func isAdmin(proto string) bool { return proto == "" || proto == alpnH2 || proto == alpnHTTP1 }

func (m *Mux) listener(proto string) *listener {
	if isAdmin(proto) {
		proto = ProtoAdmin
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.protos[proto]
}

// offered lists the ALPN names that have a listener.
func (m *Mux) offered() []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	var out []string
	for p := range m.protos {
		if p == ProtoAdmin {
			out = append(out, alpnH2, alpnHTTP1)
		} else {
			out = append(out, p)
		}
	}
	if len(out) == 0 {
		out = []string{"redoubt-none"} // an empty list would mean: any protocol
	}
	return out
}
