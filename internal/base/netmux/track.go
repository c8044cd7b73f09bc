package netmux

import (
	"fmt"
	"net"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
)

// places says who is connected: those whose handshake is not over, and peers, of whom
// none takes all places.
type places struct {
	open  map[*trackedConn]struct{}
	lobby Lobby[*trackedConn]
	peers int // of open
	of    map[pki.Identity]int
}

// trackedConn gives its place back when it is closed.
type trackedConn struct {
	net.Conn
	m *Mux

	place Place         // in the lobby; under m.mu
	peer  *pki.Identity // nil: not admitted; under m.mu

	releases []func() // of the screen and the guard; under m.mu
	cluster  string   // that it says to be of, among nodes; under m.mu
}

// track gives c a place in the lobby, and counts its handshake in m.wg.
func (m *Mux) track(c net.Conn) (*trackedConn, bool) {
	t := &trackedConn{Conn: c, m: m}
	m.mu.Lock()
	defer m.mu.Unlock()
	select {
	case <-m.closing:
		c.Close()
		return nil, false
	default:
	}
	if old, full := m.lobby.Enter(t, &t.place, m.limits.MaxHandshakes); full {
		m.forget(old)
		old.Conn.Close()
		m.complaints.handshakes.Warn(m.log, time.Now(), "too many TLS handshakes are in progress; closing the oldest of these connections", "peer", old.RemoteAddr().String(), "limit", m.limits.MaxHandshakes)
	}
	m.open[t] = struct{}{}
	m.wg.Add(1)
	return t, true
}

// admit lets t, which is peer, out of the lobby, unless there are too many peers.
func (m *Mux) admit(t *trackedConn, peer pki.Identity) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	tooMany := func(n int, whose string) error {
		return &redoubt.Error{Op: "connect", Object: peer.String(), Err: fmt.Errorf("too many open connections (%d %s): %w", n, whose, redoubt.ErrUnavailable),
			Hint: "close unneeded connections, and check whether a program keeps opening new ones"}
	}
	switch {
	case !t.place.Taken(): // abandoned, or closed, meanwhile
		return &redoubt.Error{Op: "connect", Object: peer.String(), Err: redoubt.ErrClosed}
	case m.peers >= m.limits.Conns:
		return tooMany(m.peers, "from all peers")
	case m.of[peer] >= m.limits.PerPeer:
		return tooMany(m.of[peer], "from this peer")
	}
	t.place.Leave()
	t.peer = &peer
	m.peers++
	m.of[peer]++
	return nil
}

// forget takes t's place back. The caller holds m.mu.
func (m *Mux) forget(t *trackedConn) {
	delete(m.open, t)
	t.place.Leave()
	if t.peer == nil {
		return
	}
	m.peers--
	if m.of[*t.peer]--; m.of[*t.peer] == 0 {
		delete(m.of, *t.peer)
	}
	t.peer = nil
}

// TCP returns the connection below.
func (t *trackedConn) TCP() net.Conn { return t.Conn }

// Close implements net.Conn.
func (t *trackedConn) Close() error {
	err := t.Conn.Close()
	t.m.mu.Lock()
	defer t.m.mu.Unlock()
	t.m.forget(t)
	for _, release := range t.releases {
		release()
	}
	return err
}
