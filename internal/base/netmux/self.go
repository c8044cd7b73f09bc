package netmux

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
)

// DialSelf connects to the Mux's own listener of a redoubt-* protocol through memory, without TLS or
// a socket. Both ends report the Mux's identity, and the listener's roles apply as for any peer.
// Closing the Mux does not close the connection.
//
// What the caller writes is copied only once, so a write returns when the server has read it. The
// server's writes are buffered, so both ends may write before they read.
func (m *Mux) DialSelf(ctx context.Context, proto string) (net.Conn, error) {
	unavailable := &redoubt.Error{Op: "connect to", Object: m.Addr().String(), Err: fmt.Errorf("this daemon is not serving the protocol %q: %w", proto, redoubt.ErrUnavailable)}
	l, id := m.listener(proto), m.cred.Identity()
	if l == nil {
		return nil, unavailable
	}
	if err := l.allows(id, proto); err != nil {
		return nil, err
	}
	client, server := &selfConn{id: id, addr: m.Addr()}, &selfConn{id: id, addr: m.Addr()}
	server.in, client.out = net.Pipe()
	client.in, server.out = bufferedPipe()
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	if !l.deliver(server, ctx.Done()) {
		client.Close()
		server.Close()
		return nil, unavailable
	}
	return client, nil
}

// bufferedPipe returns a one-way pipe that holds some writes until they are read, even if w is closed
// meanwhile. The caller must close both ends.
func bufferedPipe() (r, w net.Conn) {
	const pieces, pieceSize = 64, 4 << 10
	r, to := net.Pipe()
	from, w := net.Pipe()
	queue := make(chan []byte, pieces)
	go func() {
		defer close(queue)
		buf := make([]byte, pieceSize)
		for n, err := from.Read(buf); err == nil; n, err = from.Read(buf) {
			queue <- bytes.Clone(buf[:n])
		}
	}()
	go func() {
		defer to.Close()
		for p := range queue {
			if _, err := to.Write(p); err != nil {
				from.Close()
			}
		}
	}()
	return r, w
}

// selfConn is one end of a connection that DialSelf has made.
type selfConn struct {
	in, out net.Conn
	id      pki.Identity
	addr    net.Addr
}

func (c *selfConn) Identity() pki.Identity             { return c.id }
func (c *selfConn) Read(p []byte) (int, error)         { return c.in.Read(p) }
func (c *selfConn) Write(p []byte) (int, error)        { return c.out.Write(p) }
func (c *selfConn) Close() error                       { return errors.Join(c.in.Close(), c.out.Close()) }
func (c *selfConn) LocalAddr() net.Addr                { return c.addr }
func (c *selfConn) RemoteAddr() net.Addr               { return c.addr }
func (c *selfConn) SetWriteDeadline(t time.Time) error { return c.out.SetWriteDeadline(t) }

// SetReadDeadline never fails. A pipe's does once the peer has closed it, which would hide io.EOF.
func (c *selfConn) SetReadDeadline(t time.Time) error {
	_ = c.in.SetReadDeadline(t)
	return nil
}

func (c *selfConn) SetDeadline(t time.Time) error {
	return errors.Join(c.SetReadDeadline(t), c.SetWriteDeadline(t))
}
