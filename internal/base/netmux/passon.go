package netmux

import (
	"bytes"
	"crypto/tls"
	"io"
	"net"
	"slices"

	"github.com/redoubt-dr/redoubt/internal/base/slab"
)

// PassApplicantsOn has pass called for each client of ProtoJoin, unless this port handles them
// itself. No handshake is made: hello is all that was read of c. As with HandleApplicants, the
// limits of a handshake hold, and c is closed when pass returns.
func (m *Mux) PassApplicantsOn(pass func(c net.Conn, hello []byte)) { m.passOn.Store(&pass) }

// passedOn reports whether c, which is unread, was such a client. If not, nothing of it is consumed.
func (m *Mux) passedOn(c *batch) bool {
	pass := m.passOn.Load()
	if pass == nil || m.applicants.Load() != nil {
		return false
	}
	tap, applies := &wiretap{Conn: c.Conn}, false
	_ = tls.Server(tap, &tls.Config{GetConfigForClient: func(h *tls.ClientHelloInfo) (*tls.Config, error) {
		applies = slices.Equal(h.SupportedProtos, []string{ProtoJoin})
		return nil, io.EOF // enough is heard
	}}).Handshake()
	if applies {
		(*pass)(c.Conn, tap.heard.Bytes())
	} else {
		c.in = slab.Get(tap.heard.Len())
		c.left = c.in[:copy(c.in, tap.heard.Bytes())]
	}
	return applies
}

// wiretap keeps what is read, and says nothing.
type wiretap struct {
	net.Conn
	heard bytes.Buffer
}

// Read implements net.Conn.
func (w *wiretap) Read(p []byte) (int, error) { return io.TeeReader(w.Conn, &w.heard).Read(p) }

// Write implements net.Conn.
func (w *wiretap) Write(p []byte) (int, error) { return len(p), nil }
