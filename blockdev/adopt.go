package blockdev

import (
	"encoding/json"
	"fmt"
	"net"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/handover"
)

// Adopt goes on with a connection that another life of this daemon handed
// over. It owns h, also when it fails, and the client sees a closed connection then:
// redoubt.ErrNotFound if the export is gone, redoubt.ErrState if its size differs
// or there is no place, redoubt.ErrCorrupt if h makes no sense.
func (s *Server) Adopt(h handover.Conn) error {
	fail := func(err error, hint string) error {
		h.End()
		return &redoubt.Error{Op: "resume the NBD connection kept open during the daemon's restart, for disk", Object: h.Export, Err: err, Hint: hint}
	}
	s.mu.Lock()
	e, ok := s.exports[h.Export]
	s.mu.Unlock()
	switch {
	case h.FD < 0:
		return fail(fmt.Errorf("the client's socket was not passed on to the new process: %w", redoubt.ErrNotFound), "check that FileDescriptorStoreMax in the systemd unit is large enough")
	case !ok:
		return fail(errNoExport, "the export is no longer configured; the NBD client must reconnect")
	case e.Volume.Disk().Size != h.Size:
		return fail(fmt.Errorf("the disk has %d bytes, but the NBD client expects %d bytes: %w", e.Volume.Disk().Size, h.Size, redoubt.ErrState), "the NBD client must reconnect")
	}
	if err := plausible(h); err != nil {
		return fail(err, "")
	}
	nc, err := h.Open()
	if err != nil {
		return fail(err, "")
	}
	if err := s.adopt(nc, e, h); err != nil {
		nc.Close()
		return fail(err, "")
	}
	return nil
}

// plausible checks what a part write would do.
func plausible(h handover.Conn) error {
	w := h.Write
	if w == nil {
		if len(h.Left) >= requestLen {
			return fmt.Errorf("the state saved for the restart has too much unparsed request data (%d bytes): %w", len(h.Left), redoubt.ErrCorrupt)
		}
		return nil
	}
	// The length of a refused request may be anything.
	inside := redoubt.Extent{Off: w.Off, Len: w.Left}.Within(h.Size) && w.Left <= MaxPayload
	if acceptable := inside || w.Errno != 0; w.Left == 0 || !acceptable || uint64(len(h.Left)) > pieceMax {
		return fmt.Errorf("the state saved for the restart has an invalid unfinished write (%d bytes at offset %d, %d bytes received): %w", w.Left, w.Off, len(h.Left), redoubt.ErrCorrupt)
	}
	return nil
}

func (s *Server) adopt(nc net.Conn, e Export, h handover.Conn) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.closed || s.retiring:
		return redoubt.ErrClosed
	case s.between != nil || s.exports[e.Name].Era != e.Era:
		return eraOver(e.Name, "the content of the disk may have changed since the client connected, for example through a failover or failback (export generation "+e.Era+" has ended)", "the NBD client must reconnect")
	case s.admitted >= s.o.MaxConns:
		return fmt.Errorf("the limit of %d NBD connections is reached: %w", s.admitted, redoubt.ErrState)
	}
	c := &conn{srv: s, raw: nc, nc: nc, lobby: &lobby{}, export: e, admitted: true, structured: h.Structured, allocation: h.Allocation, alwaysFUA: h.WriteThrough, taken: &h}
	if json.Unmarshal(h.Claim, &c.claim) != nil { // An older daemon has handed it over.
		c.claim = claim{Exempt: true}
		c.claim.Client = c.identify()
	}
	if who := guestOf(nc, e.Name); s.guests.enter(who, e.Era, true) == nil {
		c.who = who
	}
	// The client may have used the bare name. If that name is refused, it has not, and needs no record.
	c.record, _ = s.unidentified.enter(e, unidentifiedOrigin(nc, c.who))
	s.admitted++
	s.startWatch()
	s.spawn(c)
	return nil
}

// resume puts back what the connection was about.
func (c *conn) resume() {
	c.now = c.vol.g.clock()
	if w := c.taken.Write; w != nil {
		c.cur = incoming{on: true, cookie: w.Cookie, fua: w.FUA, errno: w.Errno, off: w.Off, left: w.Left, at: c.now}
		if c.export.ReadOnly && w.Errno == 0 {
			c.cur.errno = errPerm
		}
	}
	if left := c.taken.Left; len(left) > 0 {
		c.in, c.resting = c.vol.g.chunks.get(), false
		c.w = copy(c.in.b, left)
		c.taken.Left = nil
	}
}
