package blockdev

import (
	"fmt"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt"
)

// An era is the stretch of an export's history that its clients know: as long as
// it lasts, nobody but them changes what they have read. A client of one era is
// never served in another, or its old memory of the disk would be written over
// newer data.

// eraPatience is what a client gets to come to a request boundary when its era ends.
const eraPatience = 2 * time.Second

// eraSign parts an export's name from the era that a client wants: it is served
// in that one only, whoever it is. With nothing behind it the client says that it
// connects anew, and remembers nothing.
const eraSign = "@"

func splitEra(s string) (name, era string) {
	name, era, _ = strings.Cut(s, eraSign)
	return name, era
}

// Begin gives each export the era that era returns for its name. Where that is
// another one than before, all connections end before change is called, and new
// ones wait until it has returned; so nobody is told of a state between the two.
func (s *Server) Begin(era func(export string) string, change func()) {
	s.beginning.Lock()
	defer s.beginning.Unlock()
	next := map[string]string{}
	wait := make(chan struct{})
	s.mu.Lock()
	for name, e := range s.exports {
		if n := era(name); n != e.Era {
			next[name] = n
		}
	}
	s.between = wait
	var gone []*conn
	for c := range s.conns {
		if _, ok := next[c.export.Name]; ok {
			gone = append(gone, c)
			c.sendAway()
		}
	}
	s.mu.Unlock()
	late := time.AfterFunc(eraPatience, func() {
		for _, c := range gone {
			c.giveUp()
		}
	})
	for _, c := range gone {
		<-c.done
	}
	late.Stop()
	change()
	s.mu.Lock()
	defer s.mu.Unlock()
	for name, n := range next {
		if e, ok := s.exports[name]; ok {
			e.Era = n
			s.exports[name] = e
		}
	}
	s.between = nil
	close(wait)
}

// sendAway ends the connection for good: at a request boundary if its handshake is
// over, so that what was carried out is answered. The caller holds the server's mu.
func (c *conn) sendAway() {
	if !c.joined {
		c.giveUp()
		return
	}
	c.sentAway.Store(true)
	c.retire()
}

// take makes c use an export in the era that it wants, once there is one; "" is the
// present one.
func (s *Server) take(c *conn, name, era string) error {
	for {
		s.mu.Lock()
		wait := s.between
		if wait == nil {
			defer s.mu.Unlock()
			e, ok := s.exports[name]
			switch {
			case !ok:
				return &redoubt.Error{Op: "find export", Object: name, Err: errNoExport}
			case era != "" && era != e.Era:
				return eraOver(name, fmt.Sprintf("the client asked for the disk as it was before a failover or failback (export generation %s has ended; the current one is %s)", era, e.Era), "unmount any file system on the disk, and connect to "+name+" again")
			}
			c.export = e
			return nil
		}
		s.mu.Unlock()
		select {
		case <-wait:
		case <-c.ctx.Done():
			return &redoubt.Error{Op: "find export", Object: name, Err: redoubt.ErrClosed}
		}
	}
}

func eraOver(export, what, hint string) error {
	return &redoubt.Error{Op: "use export", Object: export, Err: fmt.Errorf("%s: %w", what, redoubt.ErrFenced), Hint: hint}
}

// exportName is what the client's export is called: with its era for a client that
// knows eras. Others would keep the name, and be refused in the next one.
func (c *conn) exportName() string {
	name := c.export.Name
	if c.knowsEras && c.export.Era != "" {
		name += eraSign + c.export.Era
	}
	if c.alwaysFUA {
		name += WriteThrough
	}
	return name
}

// describe tells one era from another, for clients that keep what they are connected
// to, such as the kernel.
func (e Export) describe() string {
	if e.Era == "" {
		return e.Description
	}
	return e.Description + ", " + e.Era
}

// register admits the client that has chosen its export, unless it may know another era
// and does not say that it knows better.
func (c *conn) register() error {
	who := guestOf(c.raw, c.export.Name)
	if err := c.srv.guests.enter(who, c.export.Era, c.knowsEras); err != nil {
		return err
	}
	var record *cacheRecord
	if !c.knowsEras {
		var err error
		if record, err = c.srv.unidentified.enter(c.export, unidentifiedOrigin(c.raw, who)); err != nil {
			return err
		}
	}
	err := c.srv.admit(c)
	if err != nil { // it may ask again
		c.srv.guests.leave(who, c.export.Era, false)
		c.srv.unidentified.leave(record, true)
		return err
	}
	c.who, c.record = who, record
	return nil
}
