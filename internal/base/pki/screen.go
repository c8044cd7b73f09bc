package pki

import (
	"context"
	"net"

	"github.com/redoubt-dr/redoubt/internal/base/version"
)

// A Contact is an authenticated connection that has not been used yet.
type Contact struct {
	Peer    Identity
	Key     Fingerprint     // of the peer's certificate
	Release version.Release // as the peer has stated it, if it has
	Remote  net.Addr
	// Redial opens another connection to the peer's port, below TLS. It is nil if the peer has connected to us.
	Redial func(context.Context) (net.Conn, error)
	Close  func()
}

// A Screen may refuse a contact, or close it later. Unless it refuses, release must be called when the
// connection has closed. It may be called more than once.
type Screen func(context.Context, Contact) (release func(), err error)

// SetScreen applies s to the connections that are opened or accepted with these credentials from now on.
func (c *Credentials) SetScreen(s Screen) { c.screen.Store(&s) }

// Screen applies the Screen that is set. Without one, it admits every contact.
func (c *Credentials) Screen(ctx context.Context, contact Contact) (release func(), err error) {
	if s := c.screen.Load(); s != nil {
		return (*s)(ctx, contact)
	}
	return func() {}, nil
}
