package memnet

import (
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"time"
)

// conn is one end of a connection. The mutex of the Network guards it.
type conn struct {
	port    *Port
	peer    *conn
	arrived *sync.Cond

	buffer   []byte // written by the peer, and not read yet
	closed   bool
	refused  bool // as in TCP, only the second write to a closed peer fails
	broken   error
	deadline time.Time // for reads; writes never wait
	timer    *time.Timer
}

func newConn(p *Port) *conn { return &conn{port: p, arrived: sync.NewCond(&p.net.mu)} }

// incoming returns the link on which c receives.
func (c *conn) incoming() link { return link{c.peer.port.host, c.port.host} }

func (c *conn) partitioned() bool { return c.port.net.cuts[c.incoming()] != nil }

// Read implements net.Conn.
func (c *conn) Read(p []byte) (int, error) {
	c.arrived.L.Lock()
	defer c.arrived.L.Unlock()
	for {
		switch {
		case c.closed:
			return 0, net.ErrClosed
		case c.broken != nil:
			return 0, &net.OpError{Op: "read", Net: "tcp", Err: c.broken}
		case !c.deadline.IsZero() && !time.Now().Before(c.deadline):
			return 0, &net.OpError{Op: "read", Net: "tcp", Err: os.ErrDeadlineExceeded}
		case len(p) == 0:
			return 0, nil
		case c.partitioned():
		case len(c.buffer) > 0:
			n := copy(p, c.buffer)
			c.buffer = c.buffer[n:]
			return n, nil
		case c.peer.closed:
			return 0, io.EOF
		}
		c.arrived.Wait()
	}
}

// Write implements net.Conn.
func (c *conn) Write(p []byte) (int, error) {
	defer c.port.net.counted()
	c.arrived.L.Lock()
	defer c.arrived.L.Unlock()
	switch {
	case c.closed:
		return 0, net.ErrClosed
	case c.broken != nil:
		return 0, &net.OpError{Op: "write", Net: "tcp", Err: c.broken}
	case c.peer.closed && !c.partitioned() && !c.peer.partitioned():
		if c.refused {
			return 0, &net.OpError{Op: "write", Net: "tcp", Err: syscall.EPIPE}
		}
		c.refused = true
		return len(p), nil
	}
	c.peer.buffer = append(c.peer.buffer, p...)
	c.peer.arrived.Broadcast()
	return len(p), nil
}

// Close implements net.Conn.
func (c *conn) Close() error {
	c.arrived.L.Lock()
	defer c.arrived.L.Unlock()
	c.closed, c.buffer = true, nil
	if c.timer != nil {
		c.timer.Stop()
	}
	if c.peer.closed {
		delete(c.port.net.conns, c)
		delete(c.port.net.conns, c.peer)
	}
	c.arrived.Broadcast()
	c.peer.arrived.Broadcast()
	return nil
}

// SetReadDeadline implements net.Conn.
func (c *conn) SetReadDeadline(t time.Time) error {
	c.arrived.L.Lock()
	defer c.arrived.L.Unlock()
	c.deadline = t
	switch {
	case t.IsZero() || c.closed:
		if c.timer != nil {
			c.timer.Stop()
		}
	case c.timer == nil:
		c.timer = time.AfterFunc(time.Until(t), c.wake)
	default:
		c.timer.Reset(time.Until(t))
	}
	return nil
}

func (c *conn) wake() {
	c.arrived.L.Lock()
	defer c.arrived.L.Unlock()
	c.arrived.Broadcast()
}

// SetDeadline implements net.Conn.
func (c *conn) SetDeadline(t time.Time) error { return c.SetReadDeadline(t) }

// SetWriteDeadline implements net.Conn.
func (c *conn) SetWriteDeadline(time.Time) error { return nil }

// LocalAddr implements net.Conn.
func (c *conn) LocalAddr() net.Addr {
	if c.port.ip != nil || c.peer.port.ip != nil {
		return &net.TCPAddr{IP: c.port.ip}
	}
	return address(c.port.host + ":0")
}

// RemoteAddr implements net.Conn.
func (c *conn) RemoteAddr() net.Addr { return c.peer.LocalAddr() }
