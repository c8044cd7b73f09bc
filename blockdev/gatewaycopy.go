package blockdev

import (
	"context"
	"crypto/rand"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt"
)

// A node that cannot tell whether it is still the writer must not answer the disks' users. But its
// disks may be the last ones left, so its gateway lets programs such as nbdcopy read them. Such a
// client is a *copy*, and these rules keep a user of the disks from becoming one:
//
//   - It is a process on this node that the gateway does not remember (guests.go), and it names no
//     generation. So a client that reconnects waits as usual.
//   - The handshake marks the export read-only, and gives it a generation of its own. QEMU refuses it
//     for a writable drive, Attach refuses it, and the kernel does not take it for a device's disk.
//   - The connection ends before any user gets a reply again. It is never forwarded or made writable.
//
// The last rule also makes the copy crash-consistent: only unacknowledged writes can change the disks.

// CopyOffer describes the disks that a Gateway lets copies read.
type CopyOffer struct {
	Server *Server
	// From is when the offer begins. Until then, clients that would be copies wait in their handshake.
	// If the offer is withdrawn first, they become ordinary clients.
	From time.Time
	// Unchanged is called before each reply. It must report false once another client may have got a reply.
	Unchanged func() bool
}

type copyOffer struct {
	CopyOffer
	suffix  string          // for the export generation
	ctx     context.Context // ends when the offer is withdrawn
	clients sync.WaitGroup
}

// copyMark is part of the export generation of a copy, and so of its description.
const copyMark = "-read-only-copy-"

var errCopyEnded = fmt.Errorf("the read-only copy has ended, because the disks may be written again: %w", redoubt.ErrState)

// OfferCopy serves new local clients read-only, whatever the route is. There may be one offer at a
// time. When withdraw returns, those clients are disconnected.
func (g *Gateway) OfferCopy(o CopyOffer) (withdraw func()) {
	ctx, cancel := context.WithCancel(g.ctx)
	offer := &copyOffer{CopyOffer: o, suffix: copyMark + strings.ToLower(rand.Text()[:6]), ctx: ctx}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.copy = offer
	return func() {
		g.mu.Lock()
		g.copy = nil
		g.mu.Unlock()
		cancel()
		offer.clients.Wait()
	}
}

func (g *Gateway) currentOffer() *copyOffer {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.copy
}

// considerCopy decides whether a client that has just chosen its export is a copy.
func (g *Gateway) considerCopy(c *conn, name string) {
	c.copy = nil
	offer := g.currentOffer()
	_, era := splitEra(name)
	if offer == nil || era != "" || !g.front.guests.isNew(guestOf(c.raw, c.export.Name), c.export.Era+offer.suffix) {
		return
	}
	if wait := time.Until(offer.From); wait > 0 {
		_ = c.raw.SetDeadline(offer.From.Add(g.front.o.HandshakeTimeout)) // The next write reports a closed socket.
		select {
		case <-time.After(wait):
		case <-offer.ctx.Done():
		case <-c.ctx.Done():
		}
	}
	if offer.ctx.Err() != nil || c.ctx.Err() != nil || !offer.Unchanged() {
		return
	}
	g.front.mu.Lock()
	defer g.front.mu.Unlock()
	c.copy, c.export.described.ReadOnly = offer, true
	c.export.Era += offer.suffix
}

// serveCopy is carry for a copy.
func (g *Gateway) serveCopy(offer *copyOffer, s *session) error {
	g.mu.Lock()
	if g.copy != offer {
		g.mu.Unlock()
		return errCopyEnded
	}
	offer.clients.Add(1)
	g.mu.Unlock()
	defer offer.clients.Done()
	s.copy, s.Era = offer, strings.TrimSuffix(s.Era, offer.suffix)
	g.front.log.Warn("serving a read-only copy of a disk without a quorum; other nodes may have newer writes", "export", s.Export)
	if err := offer.Server.borrow(offer.ctx, s, nil); err != nil {
		return err
	}
	return errCopyEnded
}

// isCopy reports whether the client reads a copy. Its requests must never wait for other nodes.
func (c *conn) isCopy() bool { return c.copy != nil }

// mayReply returns nil when replies may be sent to the client.
func (c *conn) mayReply() error {
	switch allow := c.vol.g.o.BeforeReply; {
	case c.isCopy() && !c.copy.Unchanged():
		return errCopyEnded
	case c.isCopy() || allow == nil:
		return nil
	default:
		return allow(c.ctx)
	}
}

// refuseCopy returns an error if the server has offered a copy in place of the disk.
func (a agreed) refuseCopy(export string) error {
	if !strings.Contains(a.description, copyMark) {
		return nil
	}
	return &redoubt.Error{Op: "attach", Object: export, Err: fmt.Errorf("the secondary site has no quorum: %w", redoubt.ErrUnavailable),
		Hint: "start the other nodes; until then, the disk can only be copied (see docs/emergency/quorum-lost.md)"}
}
