package blockdev

import (
	"errors"
	"io"
	"net"

	"golang.org/x/sync/semaphore"

	"github.com/redoubt-dr/redoubt"
)

// run serves the client until it leaves, does what cannot be followed, or is
// handed over.
func (c *conn) run() {
	defer func() { c.srv.guests.leave(c.who, c.export.Era, c.goodbye) }()
	defer func() { c.srv.unidentified.leave(c.record, c.goodbye) }()
	defer func() {
		if c.release != nil {
			c.release()
		}
	}()
	if g := c.srv.gateway; g != nil {
		g.serve(c)
		return
	}
	if c.taken == nil && !c.greet() {
		return
	}
	if err := c.serveRequests(); err != nil && !left(err) {
		c.complain("NBD connection closed", "err", err)
	}
}

// greet performs the handshake, and reports whether requests follow.
func (c *conn) greet() bool {
	err := c.handshake()
	if err != nil {
		if !left(err) {
			c.complain("NBD handshake failed", "err", err, "hint", redoubt.Hint(err))
		}
		c.bye()
	}
	return err == nil
}

// serveRequests returns why the connection has ended, or nil if it was handed over.
func (c *conn) serveRequests() error {
	c.vol = c.export.Volume
	c.log = c.log.With("export", c.export.Name)
	c.in, c.resting = &chunk{b: make([]byte, restChunk)}, true
	c.jobs = make(chan request)
	c.slow = semaphore.NewWeighted(int64(c.srv.o.SlowBytes))
	defer c.startRemoteReads()()
	c.peek = newPeek(c.raw)
	c.resumeClaim()
	if c.taken != nil {
		c.resume()
	}
	c.log.Info("NBD client connected", "taken_over", c.taken != nil)
	c.srv.joined(c)
	c.pulse.live.Store(true)
	err := c.transmit()
	c.remote.ending.Store(true)
	close(c.jobs)
	c.wg.Wait()
	if errors.Is(err, errRetired) {
		err = c.handOver()
	}
	c.vol.g.chunks.retire(c.in)
	if err == nil || left(err) {
		c.log.Info("NBD client disconnected", "handed_over", err == nil, "sent_away", c.sentAway.Load())
		c.bye()
	}
	return err
}

// left reports whether a connection ended in an orderly way.
func left(err error) bool {
	return errors.Is(err, errLeft) || errors.Is(err, io.EOF) || errors.Is(err, net.ErrClosed)
}

// giveUp ends the connection from any goroutine.
func (c *conn) giveUp() {
	cut(c.raw) // first, so that no interrupted request is answered with an error
	c.cancel()
}

// cut closes a connection without waiting for the peer, as closing a TLS connection would.
func cut(nc net.Conn) {
	if c, ok := nc.(interface{ Cut() error }); ok {
		_ = c.Cut()
		return
	}
	nc.Close()
}
