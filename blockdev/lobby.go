package blockdev

import (
	"fmt"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/netmux"
)

// lobby holds the connections of one listener whose handshake is not over.
type lobby struct {
	netmux.Lobby[*conn]               // guarded by Server.mu
	sec                 *Security     // nil: plain
	lastEpoch           redoubt.Epoch // see Gateway.ServeInEpoch; 0: no limit
}

// enter gives c a place in the lobby. The caller holds s.mu.
func (s *Server) enter(c *conn) {
	if old, full := c.lobby.Enter(c, &c.place, s.o.MaxHandshakes); full {
		old.giveUp()
		s.handshakes.Warn(s.log, time.Now(), "too many NBD handshakes at once, closing the oldest", "peer", peerName(old.raw), "limit", s.o.MaxHandshakes)
	}
}

// admit moves c from the lobby to the connections that are served, unless
// there are MaxConns.
func (s *Server) admit(c *conn) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case c.admitted:
		return nil
	case !c.place.Taken(): // given up meanwhile
		return &redoubt.Error{Op: "admit NBD client", Object: peerName(c.raw), Err: redoubt.ErrClosed}
	case s.admitted >= s.o.MaxConns:
		return &redoubt.Error{Op: "admit NBD client", Object: peerName(c.raw), Err: fmt.Errorf("the limit of %d NBD connections is reached: %w", s.admitted, redoubt.ErrState),
			Hint: "close unneeded NBD connections, or configure the clients to open fewer"}
	}
	c.place.Leave()
	c.admitted = true
	s.admitted++
	return nil
}

// dismiss forgets c. The caller holds s.mu.
func (s *Server) dismiss(c *conn) {
	c.place.Leave()
	if c.admitted {
		s.admitted--
	}
	delete(s.conns, c)
	s.passClaim(c)
}
