package blockdev

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
)

// A disk has one writer (rule S9), because two file systems or VMs that each cache it destroy it.
// NBD has no way to ask for read-only access, so the Server decides at a connection's first write:
//
//   - A client (identity.go) becomes the writer if no other is. It stays the writer until its last
//     connection ends, however long it is idle.
//   - While there is a writer, the handshake tells other clients that the disk is read-only. That is
//     only advice, which makes a mount fail early.
//   - A connection whose write was refused never writes, even after the writer has left, because its
//     client has lost that write and has cached what the writer has changed since.
//
// A connection's claim travels with it: to the next server when the disks move, and to the next
// process when the daemon restarts. It is honoured there, unless another client has become the writer
// in the meantime. Thus clients that have been allowed to write together stay so.

const (
	// handshakeGrace and writeGrace are how long a handshake and a first write wait for another
	// writer to leave. A client that has just been stopped may still be closing its connections.
	handshakeGrace = 250 * time.Millisecond
	writeGrace     = time.Second
	claimPoll      = 10 * time.Millisecond
	// parkTime is how long a disk stays reserved for a writer that was handed over.
	parkTime = 15 * time.Second
	// upgradeGrace is how long clients have to reconnect after an upgrade; see ExemptReturningClients.
	upgradeGrace = 5 * time.Minute
)

// claim is a connection's right to write.
type claim struct {
	Client  identity `json:"client,omitzero"`
	Writer  bool     `json:"writer,omitempty"`
	Refused bool     `json:"refused,omitempty"`
	Exempt  bool     `json:"exempt,omitempty"` // the client may have written beside others before an upgrade
}

// exempt reports whether the connection may write beside others. Older daemons identify no client.
func (cl claim) exempt() bool { return cl.Exempt || cl.Client.Computer == "" }

// ExemptReturningClients lets the clients that connect in the next minutes write beside each other.
// It is for the first start after a version that allowed that, whose clients must not be cut off.
func (s *Server) ExemptReturningClients() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.exemptUntil = time.Now().Add(upgradeGrace)
}

// shared reports whether the disks may have several writers. The caller must not hold s.mu.
func (s *Server) shared() bool { return s.o.Shared != nil && s.o.Shared() }

// A rival is another client that writes to a connection's disk.
type rival struct {
	identity
	leaving bool      // it has hung up, and only its last requests are still running
	until   time.Time // in Server.parked: when it no longer counts
}

// rivalOf returns nil if c's export has no other writer. The caller holds s.mu.
func (s *Server) rivalOf(c *conn) *rival {
	for other := range s.conns {
		if other.writesTo(c.export.Name) && !other.claim.Client.is(c.claim.Client) {
			return &rival{identity: other.claim.Client, leaving: hungUp(other.raw)}
		}
	}
	if r, ok := s.parked[c.export.Name]; ok && time.Now().Before(r.until) && !r.is(c.claim.Client) {
		return &r
	}
	return nil
}

func (c *conn) writesTo(export string) bool { return c.claim.Writer && c.export.Name == export }

// parkClaim returns the claim of a connection that is handed over, and keeps its disk reserved.
// Otherwise a connection that is handed over a moment later could become the writer too.
func (c *conn) parkClaim() claim {
	s := c.srv
	s.mu.Lock()
	defer s.mu.Unlock()
	if c.claim.Writer {
		s.parked[c.export.Name] = rival{identity: c.claim.Client, until: time.Now().Add(parkTime)}
	}
	return c.claim
}

// tryClaim makes c a writer, or returns the client that prevents it.
func (s *Server) tryClaim(c *conn) *rival {
	shared := s.shared()
	s.mu.Lock()
	defer s.mu.Unlock()
	other := s.rivalOf(c)
	switch {
	case shared, c.claim.exempt():
		delete(s.lastWriter, c.export.Name)
	case s.isWriter(c.claim.Client, c.export.Name):
	case other != nil:
		return other
	default:
		s.lastWriter[c.export.Name] = c.claim.Client
	}
	c.claim.Writer = true
	return nil
}

// isWriter reports whether a client has a connection that writes to an export. The caller holds s.mu.
func (s *Server) isWriter(who identity, export string) bool {
	for c := range s.conns {
		if c.writesTo(export) && c.claim.Client.is(who) {
			return true
		}
	}
	return false
}

// resumeClaim checks the claim that a connection has brought along, before its first request.
func (c *conn) resumeClaim() {
	s, shared := c.srv, c.srv.shared()
	s.mu.Lock()
	last, known := s.lastWriter[c.export.Name]
	replaced := known && !shared && !last.is(c.claim.Client)
	if c.claim.Writer && replaced && !c.claim.exempt() {
		c.refuseWrites(last)
	}
	if c.claim.Writer {
		delete(s.parked, c.export.Name)
	}
	c.writes = c.claim.Writer
	reserves := c.claim.Client.Share && !c.claim.Refused
	s.mu.Unlock()
	if reserves && !c.writes {
		c.writes = s.tryClaim(c) == nil
	}
}

// claimDisk decides on a write of a connection that is not known to be a writer, and returns the error
// number for it. decided is false if the disks are moving, so that the next server must decide.
func (c *conn) claimDisk() (errno uint32, decided bool) {
	s := c.srv
	s.mu.Lock()
	refused := c.claim.Refused
	s.mu.Unlock()
	for deadline := time.Now().Add(writeGrace); !refused; {
		other := s.tryClaim(c)
		switch {
		case other == nil:
			c.writes = true
			return 0, true
		case !other.leaving && time.Now().After(deadline):
			s.mu.Lock()
			c.refuseWrites(other.identity)
			s.mu.Unlock()
			refused = true
		case uptime.Sleep(c.writeContext(), claimPoll) != nil:
			return errShutdown, c.ctx.Err() != nil
		}
	}
	c.vol.disk.count.errors.Add(1)
	if c.session != nil && c.session.node != "" {
		return errNotWriter, true
	}
	return errPerm, true
}

// refuseWrites makes c read-only for good. The caller holds the server's mu.
func (c *conn) refuseWrites(writer identity) {
	c.claim.Writer, c.claim.Refused = false, true
	c.srv.clients.Warn(c.log, time.Now(), "refusing the writes of an NBD client, because the disk has another writer",
		"client", c.claim.Client.String(), "writer", writer.String(), "hint", oneWriterHint)
}

const oneWriterHint = "stop the other writer and connect again; if the clients coordinate their writes, as a cluster file system does, set nbd.shared=true for the group"

// passClaim keeps a client the writer when one of its connections ends. The caller holds s.mu.
func (s *Server) passClaim(from *conn) {
	if !from.claim.Writer {
		return
	}
	for c := range s.conns {
		sibling := c.joined && c.export.Name == from.export.Name && c.claim.Client.is(from.claim.Client)
		if sibling && !c.claim.Refused {
			c.claim.Writer = true
		}
	}
}

// clientsWith returns the connected clients of an export whose claims match, each once and sorted by name.
func (s *Server) clientsWith(export string, match func(claim) bool) (out []identity) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range s.conns {
		if c.export.Name != export || !match(c.claim) {
			continue
		}
		if !slices.ContainsFunc(out, c.claim.Client.is) && !hungUp(c.raw) {
			out = append(out, c.claim.Client)
		}
	}
	slices.SortFunc(out, func(a, b identity) int { return strings.Compare(a.String(), b.String()) })
	return out
}

// exclusiveWriters returns the clients that keep others from writing to an export.
func (s *Server) exclusiveWriters(export string) []identity {
	if s.gateway != nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		return s.exports[export].writers
	}
	if s.shared() {
		return nil
	}
	return s.clientsWith(export, func(cl claim) bool { return cl.Writer })
}

// announceWriter identifies a client at the end of its handshake, and marks its export read-only if the
// disk has another writer. A share is refused instead, because its device would stay read-only.
func (c *conn) announceWriter() error {
	s, who := c.srv, c.identify()
	s.mu.Lock()
	c.claim = claim{Client: who, Exempt: time.Now().Before(s.exemptUntil)}
	free := c.claim.Exempt || c.isCopy()
	s.mu.Unlock()
	c.advisedReadOnly = false
	writers := s.exclusiveWriters(c.export.Name)
	blocked := func() bool { return len(writers) > 0 && !slices.ContainsFunc(writers, who.is) }
	if free || !blocked() {
		return nil
	}
	time.Sleep(handshakeGrace)
	if g := s.gateway; g != nil {
		_, _ = g.refreshExports(c.ctx) // After a failure, the earlier description stands.
	}
	if writers = s.exclusiveWriters(c.export.Name); !blocked() {
		return nil
	}
	if who.Share {
		return &redoubt.Error{Op: "share disk", Object: c.export.Name, Err: fmt.Errorf("%s writes to it: %w", writers[0], redoubt.ErrState), Hint: oneWriterHint}
	}
	c.advisedReadOnly = true
	c.log.Info("serving an NBD client read-only, because the disk has another writer", "export", c.export.Name, "client", who.String(), "writer", writers[0].String())
	return nil
}

// WriterConflict describes a disk that several clients write to, or try to. The zero value means none.
type WriterConflict struct {
	Disk    string `json:"disk"`
	Clients string `json:"clients"`           // their names, for people
	Refused bool   `json:"refused,omitempty"` // the disk is safe: Clients are those that may not write
}

// WriterConflict returns the most serious conflict among the connected clients.
func (s *Server) WriterConflict() (worst WriterConflict) {
	for _, e := range s.Exports() {
		writers := s.clientsWith(e.Name, func(cl claim) bool { return cl.Writer })
		if len(writers) > 1 && !s.shared() {
			return WriterConflict{Disk: e.Name, Clients: nameClients(writers)}
		}
		if refused := s.clientsWith(e.Name, func(cl claim) bool { return cl.Refused }); len(refused) > 0 && worst.Disk == "" {
			worst = WriterConflict{Disk: e.Name, Clients: nameClients(refused), Refused: true}
		}
	}
	return worst
}
