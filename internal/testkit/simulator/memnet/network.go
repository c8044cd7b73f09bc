// Package memnet is a network in memory, with partitions. A goroutine that waits for it is
// durably blocked in the sense of testing/synctest, so the clock of a bubble goes on.
//
// Data arrives at once, and buffers have no limit. A partition drops nothing and reports
// nothing: data and new connections wait until it heals, or until TCP would give up.
package memnet

import (
	"context"
	"net"
	"runtime"
	"sync"
	"syscall"
	"time"
)

// keepAlive is how long a connection survives a partition.
const keepAlive = 11 * time.Second

// Network connects Ports. Its methods may be called concurrently.
type Network struct {
	mu        sync.Mutex
	listeners map[string]*listener
	conns     map[*conn]struct{} // the dialling ends
	cuts      map[link]*time.Timer
	healed    chan struct{} // closed and replaced by Heal

	countdown int
	alarm     chan struct{}
}

// link is one direction between two hosts.
type link struct{ from, to string }

// New returns a network without hosts.
func New() *Network {
	return &Network{listeners: map[string]*listener{}, conns: map[*conn]struct{}{}, cuts: map[link]*time.Timer{}, healed: make(chan struct{})}
}

// Cut separates two hosts until Heal.
func (n *Network) Cut(a, b string) {
	n.Drop(a, b)
	n.Drop(b, a)
}

// Drop stops the packets from one host to another until Heal. Open connections still carry data the
// other way until they time out. Neither host can open a new one, because a handshake needs both directions.
func (n *Network) Drop(from, to string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	p := link{from, to}
	if from == to || n.cuts[p] != nil {
		return
	}
	n.cuts[p] = time.AfterFunc(keepAlive, func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		for c := range n.conns {
			if c.incoming() == p || c.peer.incoming() == p {
				n.reset(c, syscall.ETIMEDOUT)
			}
		}
	})
}

// IsCut reports whether there is a partition between two hosts, in either direction.
func (n *Network) IsCut(a, b string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.isCut(a, b)
}

func (n *Network) isCut(a, b string) bool {
	return n.cuts[link{a, b}] != nil || n.cuts[link{b, a}] != nil
}

// Heal ends all partitions.
func (n *Network) Heal() {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, t := range n.cuts {
		t.Stop()
	}
	clear(n.cuts)
	for c := range n.conns {
		c.arrived.Broadcast()
		c.peer.arrived.Broadcast()
	}
	close(n.healed)
	n.healed = make(chan struct{})
}

// After returns a channel that is closed at the count-th write from now, on any connection.
// It replaces the channel of an earlier call.
func (n *Network) After(count int) <-chan struct{} {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.countdown, n.alarm = max(count, 1), make(chan struct{})
	return n.alarm
}

// counted notes a write, and lets a goroutine that waits for After run first.
func (n *Network) counted() {
	n.mu.Lock()
	n.countdown--
	due := n.countdown == 0
	if due {
		close(n.alarm)
	}
	n.mu.Unlock()
	if due {
		runtime.Gosched()
	}
}

// reset fails both ends of a connection. The caller holds n.mu.
func (n *Network) reset(c *conn, why error) {
	for _, end := range []*conn{c, c.peer} {
		end.broken, end.buffer = why, nil
		end.arrived.Broadcast()
	}
	delete(n.conns, c)
}

// Port is the network as one process on a host sees it.
type Port struct {
	net    *Network
	host   string
	ip     net.IP // usually nil
	closed bool
}

// Attach returns a new Port on the named host.
func (n *Network) Attach(host string) *Port { return &Port{net: n, host: host} }

// AttachWithIP is like Attach, but both ends of the connections that the Port dials report a
// *net.TCPAddr. Nothing is routed by it; it lets a server tell its clients apart.
func (n *Network) AttachWithIP(host string, ip net.IP) *Port {
	return &Port{net: n, host: host, ip: ip}
}

// Close does what the death of the process would: its listeners and connections end.
func (p *Port) Close() {
	n := p.net
	n.mu.Lock()
	defer n.mu.Unlock()
	p.closed = true
	for addr, l := range n.listeners {
		if l.port == p {
			delete(n.listeners, addr)
		}
	}
	for c := range n.conns {
		if c.port == p || c.peer.port == p {
			n.reset(c, syscall.ECONNRESET)
		}
	}
}

// Dial connects to the listener of addr.
func (p *Port) Dial(ctx context.Context, addr string) (net.Conn, error) {
	for {
		c, healed, err := p.connect(addr)
		if err != nil {
			return nil, &net.OpError{Op: "dial", Net: "tcp", Addr: address(addr), Err: err}
		}
		if c != nil {
			return c, nil
		}
		select {
		case <-healed:
		case <-ctx.Done():
			return nil, &net.OpError{Op: "dial", Net: "tcp", Addr: address(addr), Err: ctx.Err()}
		}
	}
}

// connect returns a connection, or the channel to wait on if there is a partition.
func (p *Port) connect(addr string) (*conn, <-chan struct{}, error) {
	n := p.net
	n.mu.Lock()
	defer n.mu.Unlock()
	l := n.listeners[addr]
	if l == nil || p.closed {
		return nil, nil, syscall.ECONNREFUSED
	}
	if n.isCut(p.host, l.port.host) {
		return nil, n.healed, nil
	}
	near, far := newConn(p), newConn(l.port)
	near.peer, far.peer = far, near
	n.conns[near] = struct{}{}
	l.queue = append(l.queue, far)
	l.arrived.Signal()
	return near, nil, nil
}

// Listen listens at addr, which is any text: HOST:PORT, or the path of a socket.
func (p *Port) Listen(addr string) (net.Listener, error) {
	n := p.net
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.listeners[addr] != nil {
		return nil, &net.OpError{Op: "listen", Net: "tcp", Addr: address(addr), Err: syscall.EADDRINUSE}
	}
	l := &listener{port: p, addr: addr, arrived: sync.NewCond(&n.mu)}
	if !p.closed {
		n.listeners[addr] = l
	}
	return l, nil
}

type listener struct {
	port    *Port
	addr    string
	arrived *sync.Cond
	queue   []*conn
	closed  bool
}

// Accept implements net.Listener.
func (l *listener) Accept() (net.Conn, error) {
	l.arrived.L.Lock()
	defer l.arrived.L.Unlock()
	for !l.closed && len(l.queue) == 0 {
		l.arrived.Wait()
	}
	if l.closed {
		return nil, net.ErrClosed
	}
	c := l.queue[0]
	l.queue = l.queue[1:]
	return c, nil
}

// Close implements net.Listener.
func (l *listener) Close() error {
	n := l.port.net
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.listeners[l.addr] == l {
		delete(n.listeners, l.addr)
	}
	for _, c := range l.queue {
		n.reset(c.peer, syscall.ECONNRESET)
	}
	l.queue, l.closed = nil, true
	l.arrived.Broadcast()
	return nil
}

// Addr implements net.Listener.
func (l *listener) Addr() net.Addr { return address(l.addr) }

type address string

// Network implements net.Addr.
func (address) Network() string { return "tcp" }

// String implements net.Addr.
func (a address) String() string { return string(a) }
