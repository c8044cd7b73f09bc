package admin

import (
	"context"
	"fmt"
	"net"
	"net/http"

	"connectrpc.com/connect"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin/v1/adminv1connect"
)

// Client returns a client of s within this process. It has no rights of its own: each call
// is authorised and recorded as one of the Peer of its context (WithPeer).
func (s *Server) Client() *Client {
	c := &Client{target: "this node", base: "http://localhost", tr: &http.Transport{}}
	c.tr.RegisterProtocol("http", inProcess{s.http})
	c.AdminServiceClient = adminv1connect.NewAdminServiceClient(&http.Client{Transport: c.tr}, c.base,
		connect.WithInterceptors(outgoing{c}), connect.WithReadMaxBytes(maxMessage), connect.WithAcceptCompression("gzip", nil, nil))
	return c
}

// inProcess gives each request a connection of its own, because a connection has one Peer.
type inProcess struct{ server *http.Server }

func (p inProcess) RoundTrip(r *http.Request) (*http.Response, error) {
	dial := func(context.Context, string, string) (net.Conn, error) {
		peer, ok := PeerFrom(r.Context())
		if !ok {
			return nil, fmt.Errorf("the caller could not be identified: %w", redoubt.ErrDenied)
		}
		ours, theirs := net.Pipe()
		l := &oneConn{conn: ConnFrom(peer, theirs)}
		if err := p.server.Serve(l); !l.accepted { // the connection outlives Serve
			return nil, err
		}
		return callerConn{ours}, nil
	}
	return (&http.Transport{DialContext: dial, DisableKeepAlives: true, DisableCompression: true}).RoundTrip(r)
}

// callerConn lets no write fail: the server refuses a call without reading its body, and the
// caller is to see that refusal. A server that has gone without an answer is seen by Read.
type callerConn struct{ net.Conn }

func (c callerConn) Write(p []byte) (int, error) {
	_, _ = c.Conn.Write(p)
	return len(p), nil
}

// ConnFrom returns c as a connection of peer. It is for a listener within this process, whose
// callers neither the kernel nor a certificate identifies.
func ConnFrom(peer Peer, c net.Conn) net.Conn { return peerConn{c, peer} }

// peerConn is a connection whose other end this process vouches for.
type peerConn struct {
	net.Conn
	peer Peer
}

// oneConn is a listener that accepts one connection.
type oneConn struct {
	conn     net.Conn
	accepted bool
}

func (l *oneConn) Accept() (net.Conn, error) {
	if l.accepted {
		return nil, net.ErrClosed
	}
	l.accepted = true
	return l.conn, nil
}

func (l *oneConn) Close() error   { return nil }
func (l *oneConn) Addr() net.Addr { return l.conn.LocalAddr() }
