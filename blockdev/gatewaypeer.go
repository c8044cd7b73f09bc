package blockdev

import (
	"context"
	"fmt"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/wire"
)

// The protocol between gateways, redoubt-nbd/1, has one request and one reply on each connection.
// Only a flush has a second reply. See docs/internals/formats/nbd.md.
const (
	frameRequest = 1
	frameReply   = 2
	frameError   = 3

	opDescribe = "describe" // list the exports
	opForward  = "forward"  // continue with a client's NBD requests
	opUsers    = "users"    // list the node's own users of an export
	opFlush    = "flush"    // flush the node's own users, and hold their writes back until the connection ends

	peerTimeout  = 5 * time.Second
	usersTimeout = 2 * time.Second
)

type peerRequest struct {
	Op    string        `json:"op"`
	Name  string        `json:"name"`
	Epoch redoubt.Epoch `json:"epoch,omitempty"`
	terms
}

type peerReply struct {
	Exports  []exportInfo `json:"exports,omitempty"`
	Programs []string     `json:"programs,omitempty"`
	Mounts   []string     `json:"mounts,omitempty"`
	Unknown  int          `json:"unknown,omitempty"`

	Unflushed []string `json:"unflushed,omitempty"`
}

// exportInfo is what a handshake needs of an Export.
type exportInfo struct {
	Name        string `json:"name"`
	Description string `json:"description"`
	Era         string `json:"generation"`
	diskInfo
	Writers []identity `json:"writers,omitempty"` // see Server.exclusiveWriters
}

func (s *Server) describeExports() (out []exportInfo) {
	for _, e := range s.Exports() {
		out = append(out, exportInfo{e.Name, e.Description, e.Era, e.diskInfo(), s.exclusiveWriters(e.Name)})
	}
	return out
}

func peerConn(nc net.Conn) *wire.Conn {
	return wire.NewConn(nc, wire.Options{Tag: wire.Tag{'N', 'B', 'D', 'F'}, MaxBody: 1 << 20, ErrorFrame: frameError, Op: "use the disks on"})
}

func receive[T any](c *wire.Conn, want uint8) (v T, err error) {
	typ, body, err := c.Receive()
	if err != nil {
		return v, err
	}
	if typ != want {
		return v, wire.Unexpected(typ)
	}
	return wire.DecodeJSON[T](body)
}

// connect sends a request to another node's gateway, and leaves the connection open if it succeeds.
func (g *Gateway) connect(ctx context.Context, node redoubt.NodeID, q peerRequest) (nc net.Conn, a peerReply, err error) {
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	if nc, err = g.o.Dial(ctx, node); err != nil {
		return nil, a, err
	}
	c := peerConn(nc)
	stop := context.AfterFunc(ctx, func() { cut(c.Conn) })
	q.Name = g.o.Name
	if err = c.GreetWith(frameRequest, q); err == nil {
		a, err = receive[peerReply](c, frameReply)
	}
	if !stop() {
		err = &redoubt.Error{Op: "use the disks on node", Object: string(node), Err: ctx.Err()}
	}
	if err != nil {
		cut(nc)
		return nil, a, err
	}
	return nc, a, nil
}

// ask is connect for a request that needs only the reply.
func (g *Gateway) ask(ctx context.Context, node redoubt.NodeID, q peerRequest) (peerReply, error) {
	nc, a, err := g.connect(ctx, node, q)
	if err == nil {
		cut(nc)
	}
	return a, err
}

// ServeGatewayPeer serves a connection from the Gateway of another node until ctx ends, and closes it.
// The caller must have authenticated that node. find returns this node's gateway of a name, or nil.
func ServeGatewayPeer(ctx context.Context, nc net.Conn, from redoubt.NodeID, find func(name string) *Gateway) {
	defer cut(nc)
	// The connection is closed first, so that no interrupted request is answered with an error.
	open, closed := context.WithCancel(context.WithoutCancel(ctx))
	defer closed()
	defer context.AfterFunc(ctx, func() {
		cut(nc)
		closed()
	})()
	c := peerConn(nc)
	_ = nc.SetDeadline(time.Now().Add(peerTimeout))
	if c.AnswerGreeting() != nil {
		return
	}
	q, err := receive[peerRequest](c, frameRequest)
	if err == nil {
		err = errNotServed
		if g := find(q.Name); g != nil {
			err = g.answer(open, c, from, q)
		}
	}
	if err != nil {
		_ = c.SendError(err) // the peer tries again if it gets no reply
	}
}

// answer returns an error if it has not replied.
func (g *Gateway) answer(ctx context.Context, c *wire.Conn, from redoubt.NodeID, q peerRequest) error {
	if q.Op == opUsers {
		u := g.front.Users(q.Export)
		return c.SendJSON(frameReply, peerReply{Programs: u.Programs, Mounts: u.Mounts, Unknown: u.Unknown})
	}
	if q.Op == opFlush {
		return g.flushForPeer(ctx, c)
	}
	switch r := g.awaitServer(ctx, q.Epoch); {
	case r == nil:
		return errNotServed
	case q.Op == opDescribe:
		return c.SendJSON(frameReply, peerReply{Exports: r.Server.describeExports()})
	case q.Op == opForward:
		q.Claim.Client.Node = from
		return g.serveForwarded(ctx, c, r, &session{Conn: c.Conn, terms: q.terms, ctx: ctx, node: from})
	}
	return fmt.Errorf("unknown request %.32q: %w", q.Op, redoubt.ErrVersion)
}

// awaitServer waits until this node serves the disks in an epoch. It returns nil after peerTimeout,
// or if the epoch has ended.
func (g *Gateway) awaitServer(ctx context.Context, epoch redoubt.Epoch) (serving *route) {
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	g.follow(ctx, func(_ context.Context, r *route) bool {
		if r.Epoch == epoch && r.Server != nil {
			serving = r
		}
		return serving != nil || r.Epoch > epoch
	})
	return serving
}

// serveForwarded lends a connection from another gateway to the server of r.
func (g *Gateway) serveForwarded(ctx context.Context, c *wire.Conn, r *route, s *session) error {
	_ = s.SetDeadline(time.Time{})
	accepted := false
	err := r.Server.borrow(r.ctx, s, func() error {
		accepted = true
		return c.SendJSON(frameReply, peerReply{})
	})
	switch {
	case !accepted && err == nil:
		return errNotServed
	case !accepted:
		return err
	case err == nil:
		// Closing a socket with unread requests would discard the replies that are still on their way.
		g.awaitServer(ctx, r.Epoch)
	case !left(err):
		g.front.log.Info("a forwarded NBD connection ended", "node", string(s.node), "export", s.Export, "err", err)
	}
	return nil
}

// Users returns who uses an export of s, on this node and through the gateways of other nodes. The
// connections of a node that does not respond count as unknown.
func (g *Gateway) Users(s *Server, export string) Users {
	s.mu.Lock()
	e := s.exports[export]
	s.mu.Unlock()
	u := g.front.usersOf(e)
	ctx, cancel := context.WithTimeout(g.ctx, usersTimeout)
	defer cancel()
	var mu sync.Mutex
	var wg sync.WaitGroup
	for node, n := range s.forwarded(export) {
		wg.Go(func() {
			a, err := g.ask(ctx, node, peerRequest{Op: opUsers, terms: terms{Export: export}})
			if err != nil {
				a = peerReply{Unknown: n}
			}
			mu.Lock()
			defer mu.Unlock()
			u.Unknown += a.Unknown
			for _, p := range a.Programs {
				u.Programs = append(u.Programs, p+" on node "+string(node))
			}
			for _, m := range a.Mounts {
				u.Mounts = append(u.Mounts, m+" on node "+string(node))
			}
		})
	}
	wg.Wait()
	slices.Sort(u.Programs)
	slices.Sort(u.Mounts)
	return u
}

// forwarded counts the connections to an export that other nodes forward, or to any if export is empty.
func (s *Server) forwarded(export string) map[redoubt.NodeID]int {
	s.mu.Lock()
	defer s.mu.Unlock()
	count := map[redoubt.NodeID]int{}
	for c := range s.conns {
		if c.session != nil && c.session.node != "" && (export == "" || c.export.Name == export) {
			count[c.session.node]++
		}
	}
	return count
}
