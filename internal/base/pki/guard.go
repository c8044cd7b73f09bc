package pki

import (
	"crypto/tls"
	"crypto/x509"
	"sync"
	"time"
)

// guarded are the connections that end when their peers may not open them any
// more. TLS itself asks at the handshake only, and connections last for months.
type guarded struct {
	mu    sync.Mutex
	open  map[*guard]struct{}
	ended error // the argument of EndAll

	peers map[Identity]peerExpiry
}

type guard struct {
	peer    []*x509.Certificate
	end     func(why error)
	refused error // at the last look

	by    *material // that let it in; nil: nobody has looked yet
	until time.Time // then
}

// look says why the peer would not get in now.
func (g *guard) look(m *material, now time.Time) (err error) {
	if g.by == m && !now.After(g.until) {
		return nil
	}
	if g.until, err = m.verify(g.peer, now, x509.ExtKeyUsageAny); err == nil {
		g.by = m
	}
	return err
}

// Guard has end called, once, when the peer of a finished handshake would not get
// in any more: its certificate has ended or is revoked, or its authority was taken out of ca.crt.
// A peer that has shown a renewed certificate since is judged by that one.
// Follow looks at every tick. A connection that is closed is released.
func (c *Credentials) Guard(s tls.ConnectionState, end func(why error)) (release func()) {
	if len(s.PeerCertificates) == 0 {
		return func() {}
	}
	g := &guard{peer: s.PeerCertificates, end: end}
	c.guarded.mu.Lock()
	defer c.guarded.mu.Unlock()
	if c.guarded.open == nil {
		c.guarded.open = map[*guard]struct{}{}
	}
	c.guarded.open[g] = struct{}{}
	c.guarded.note(s.PeerCertificates[0], c.Now())
	if why := c.guarded.ended; why != nil {
		go c.EndAll(why)
	} else if c.Trust().Check(g.peer[0]) != nil { // since the handshake
		go c.endRevoked()
	}
	return func() {
		c.guarded.mu.Lock()
		defer c.guarded.mu.Unlock()
		delete(c.guarded.open, g)
	}
}

// EndAll ends all guarded connections, including future ones.
func (c *Credentials) EndAll(why error) {
	c.guarded.mu.Lock()
	c.guarded.ended = why
	c.guarded.mu.Unlock()
	c.guarded.end(func(*guard) error { return why })
}

// patrol ends the connections whose peers were refused at this look and at the one
// before: a clock that is wrong for a moment ends none.
func (c *Credentials) patrol(now time.Time) {
	m := c.now.Load()
	c.guarded.end(func(g *guard) error {
		before := g.refused
		if g.refused = g.look(m, now); g.refused != nil {
			g.peer, g.by = c.guarded.renewed(g.peer), nil
			g.refused = g.look(m, now)
		}
		if before == nil {
			return nil
		}
		return g.refused
	})
	c.guarded.mu.Lock()
	defer c.guarded.mu.Unlock()
	c.guarded.remember(now)
}

// endRevoked ends the connections of revoked peers.
func (c *Credentials) endRevoked() {
	if t := c.Trust(); len(t.Revoked) > 0 {
		c.guarded.end(func(g *guard) error { return t.Check(g.peer[0]) })
	}
}

// end ends the connections for which why, called under the lock, has a reason.
func (all *guarded) end(why func(*guard) error) {
	ended := map[*guard]error{}
	all.mu.Lock()
	for g := range all.open {
		if err := why(g); err != nil {
			ended[g] = err
			delete(all.open, g)
		}
	}
	all.mu.Unlock()
	for g, err := range ended { // without the lock: closing a connection releases it
		g.end(Explain(err))
	}
}

// renewed returns the certificate that a peer has shown last, if that is of the same key.
func (all *guarded) renewed(peer []*x509.Certificate) []*x509.Certificate {
	id, _ := CertificateIdentity(peer[0])
	if last, ok := all.peers[id]; ok && KeyOf(last.cert) == KeyOf(peer[0]) {
		return append([]*x509.Certificate{last.cert}, peer[1:]...)
	}
	return peer
}
