package blockdev

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
)

// terms identifies a client of a Gateway, and holds the result of its handshake.
type terms struct {
	Export     string `json:"export,omitempty"`
	Era        string `json:"generation,omitempty"`
	Structured bool   `json:"structured,omitempty"`
	Allocation bool   `json:"allocation,omitempty"`
	Gateway    string `json:"gateway,omitempty"`
	Client     uint64 `json:"client,omitempty"`
	Claim      claim  `json:"claim,omitzero"`
}

func (t terms) generationEnded() error {
	return eraOver(t.Export, "the content of the disk may have changed since the client connected (export generation "+t.Era+" has ended)",
		"stop or unmount everything that uses the disk, and connect again")
}

// session is a client's connection after the handshake. It passes from one server or forwarder to
// the next, and its input then begins with a request header.
type session struct {
	net.Conn
	terms
	ctx  context.Context // ends when the client is disconnected by force
	node redoubt.NodeID  // that forwards the client; "" if the client is on this node
	copy *copyOffer      // nil unless the client reads a copy

	// alwaysFUA is not one of the terms, which an older node would ignore. The forwarder flags each request.
	alwaysFUA bool

	unread     []byte // precedes the input of Conn
	unsent     []byte // replies that the client did not read in time
	goodbye    bool   // the client has sent DISC
	lastServed time.Time
}

const (
	// replyGrace is how long a client that reads no replies can delay a move.
	replyGrace = 50 * time.Millisecond
	// maxUnsent bounds the replies that are then kept for it. Beyond that it is disconnected.
	maxUnsent = 2 * MaxPayload
)

// Read implements net.Conn.
func (s *session) Read(p []byte) (int, error) {
	if len(s.unread) == 0 {
		s.unread = nil
		return s.Conn.Read(p)
	}
	n := copy(p, s.unread)
	s.unread = s.unread[n:]
	return n, nil
}

// Write implements net.Conn. After the write deadline it keeps the data for sendUnsent.
func (s *session) Write(p []byte) (n int, err error) {
	if len(s.unsent) == 0 {
		if n, err = s.Conn.Write(p); !errors.Is(err, os.ErrDeadlineExceeded) {
			return n, err
		}
	}
	if len(s.unsent) > maxUnsent {
		return n, fmt.Errorf("the NBD client has stopped reading replies: %w", os.ErrDeadlineExceeded)
	}
	s.unsent = append(s.unsent, p[n:]...)
	return len(p), nil
}

// sendUnsent clears the deadlines, and sends what Write has kept.
func (s *session) sendUnsent() error {
	err := s.SetDeadline(time.Time{})
	if err == nil && len(s.unsent) > 0 {
		_, err = s.Conn.Write(s.unsent)
	}
	s.unsent = nil
	return err
}

// putBack makes parts the next input.
func (s *session) putBack(parts ...[]byte) { s.unread = slices.Concat(append(parts, s.unread)...) }

// replaces reports whether the gateway that forwards s has abandoned old: it has connected again for
// the same client, or has restarted.
func (s *session) replaces(old *session) bool {
	sameNode := old != nil && s.node != "" && old.node == s.node
	return sameNode && (old.Gateway != s.Gateway || old.Client == s.Client)
}

// borrow serves a session until ctx ends or the server shuts down. It then returns nil, and the
// session can continue elsewhere. accepted, if not nil, is called before the first request is read.
func (s *Server) borrow(ctx context.Context, from *session, accepted func() error) error {
	c := &conn{srv: s, raw: from.Conn, nc: from, session: from, copy: from.copy, joined: true, structured: from.Structured, allocation: from.Allocation,
		alwaysFUA: from.alwaysFUA, claim: from.Claim, log: s.log.With("peer", peerName(from)), done: make(chan struct{})}
	c.ctx, c.cancel = context.WithCancel(from.ctx)
	defer c.cancel()
	var recall context.CancelFunc
	c.recalled, recall = context.WithCancel(c.ctx)
	defer recall()
	if ok, err := s.admitSession(ctx, c); !ok {
		return err
	}
	defer func() {
		s.mu.Lock()
		from.Claim = c.claim
		s.dismiss(c)
		s.mu.Unlock()
		close(c.done)
		s.wg.Done()
	}()
	defer context.AfterFunc(ctx, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.conns[c] { // otherwise the socket may have its next user
			c.retire()
			recall()
			_ = c.raw.SetWriteDeadline(time.Now().Add(replyGrace))
		}
	})()
	if accepted != nil {
		if err := accepted(); err != nil {
			return err
		}
	}
	err := c.serveRequests()
	from.goodbye, from.lastServed = c.goodbye, time.Now()
	return err
}

// admitSession adds c to the connections, after those that it replaces have ended. It reports false
// without an error if the session may try again.
func (s *Server) admitSession(ctx context.Context, c *conn) (bool, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for old := s.replacedBy(c.session); old != nil; old = s.replacedBy(c.session) {
		s.mu.Unlock()
		old.giveUp()
		<-old.done
		s.mu.Lock()
	}
	e, ok := s.exports[c.session.Export]
	switch {
	case ctx.Err() != nil, s.closed, s.between != nil:
		return false, nil
	case !ok || e.Era != c.session.Era:
		return false, c.session.generationEnded()
	}
	e.ReadOnly = e.ReadOnly || c.isCopy()
	c.export, s.conns[c] = e, true
	s.startWatch()
	s.wg.Add(1)
	return true, nil
}

// replacedBy returns a connection that next replaces, or nil. The caller holds s.mu.
func (s *Server) replacedBy(next *session) *conn {
	for c := range s.conns {
		if next.replaces(c.session) {
			return c
		}
	}
	return nil
}

// writeContext ends when a write should stop waiting for memory or free space.
func (c *conn) writeContext() context.Context { return cmp.Or(c.recalled, c.ctx) }

// interrupted reports whether a write that has failed with err is left to the session's next server.
func (c *conn) interrupted(err error) bool {
	return err != nil && c.writeContext().Err() != nil && c.ctx.Err() == nil
}

// unparse turns the writes of an interrupted batch back into requests, and removes their replies.
func (c *conn) unparse() {
	others, done := c.acks[:0], 0
	for _, a := range c.acks {
		pieces := c.ws[done:a.writes]
		if done = a.writes; len(pieces) == 0 {
			others = append(others, a)
			continue
		}
		first, last := pieces[0].Extent, pieces[len(pieces)-1].Extent
		req := request{typ: cmdWrite, cookie: a.cookie, off: first.Off, len: uint32(last.Off + last.Len - first.Off)}
		switch pieces[0].Kind {
		case redoubt.KindTrim:
			req.typ = cmdWriteZeroes
		case redoubt.KindZero:
			req.typ, req.flags = cmdWriteZeroes, cmdFlagNoHole
		}
		if a.sync {
			req.flags |= cmdFlagFUA
		}
		c.unwritten = appendRequest(c.unwritten, req)
		for _, w := range pieces {
			c.unwritten = append(c.unwritten, w.Data...)
		}
	}
	for _, w := range c.ws[done:] {
		c.unwrittenPart = append(c.unwrittenPart, w.Data...)
		c.cur.off, c.cur.left = c.cur.off-w.Extent.Len, c.cur.left+w.Extent.Len
	}
	c.acks = others
}

// giveBack returns the input that c has not served to its session. The rest of a partly served WRITE
// becomes a request of its own.
func (c *conn) giveBack() {
	var header []byte
	if u := c.cur; u.on {
		rest := request{typ: cmdWrite, cookie: u.cookie, off: u.off, len: uint32(u.left)}
		if u.fua {
			rest.flags = cmdFlagFUA
		}
		if u.errno != 0 {
			rest.flags = cmdFlagReqOne // invalid for a WRITE, so the next server also fails it
		}
		header = appendRequest(nil, rest)
	}
	c.session.putBack(c.remote.unanswered, c.unwritten, header, c.unwrittenPart, c.in.b[c.r:c.w])
}

// AwaitIdle waits until the current connections have ended or have returned to their Gateway.
func (s *Server) AwaitIdle() {
	s.mu.Lock()
	var ends []chan struct{}
	for c := range s.conns {
		ends = append(ends, c.done)
	}
	s.mu.Unlock()
	for _, done := range ends {
		<-done
	}
}
