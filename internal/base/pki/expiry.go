package pki

import (
	"crypto/x509"
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// Expiry is when a certificate ends.
type Expiry struct {
	Kind   ExpiryKind
	Holder string // ROLE/NAME, or the name of an authority
	Ends   time.Time
}

// ExpiryKind says whose certificate it is.
type ExpiryKind string

// The kinds.
const (
	ExpiryNode      ExpiryKind = "node"      // these credentials'
	ExpiryAuthority ExpiryKind = "authority" // that has issued it
	ExpiryPeer      ExpiryKind = "peer"      // of another node, source or client of disks
)

// forgetPeer is for how long a peer is remembered that is not connected and does
// not try to: longer than a host is down for work on it.
const forgetPeer = 24 * time.Hour

// peerExpiry is what a peer's certificate said when it was shown last.
type peerExpiry struct {
	cert *x509.Certificate
	seen time.Time
}

// Expiries returns when these credentials end, and those of the peers that were
// connected, or tried to be, within a day. People's certificates are not among them.
func (c *Credentials) Expiries() []Expiry {
	m := c.now.Load()
	out := []Expiry{{ExpiryNode, c.id.String(), m.cert.Leaf.NotAfter}, {ExpiryAuthority, m.issuer.Subject.CommonName, m.issuer.NotAfter}}
	c.guarded.mu.Lock()
	defer c.guarded.mu.Unlock()
	for id, p := range c.guarded.peers {
		if id != c.id && c.Trust().Check(p.cert) == nil && !c.expiresAsPlanned(p.cert) {
			out = append(out, Expiry{ExpiryPeer, id.String(), p.cert.NotAfter})
		}
	}
	slices.SortFunc(out[2:], func(a, b Expiry) int { return strings.Compare(a.Holder, b.Holder) })
	if c.expiresAsPlanned(m.cert.Leaf) {
		return out[1:]
	}
	return out
}

// expiresAsPlanned reports whether cert is temporary and has more than a day left.
func (c *Credentials) expiresAsPlanned(cert *x509.Certificate) bool {
	return slices.Contains(cert.Subject.OrganizationalUnit, temporaryUnit) && cert.NotAfter.Sub(c.Now()) > 24*time.Hour
}

// OpenKey returns the file of the private key if everybody on this host may read
// it, else "".
func (c *Credentials) OpenKey() string {
	if c.now.Load().open {
		return filepath.Join(c.dir, NodeKeyFile)
	}
	return ""
}

// Refused is told why a handshake with a peer failed: a certificate that has ended
// is remembered as one that is connected.
func (c *Credentials) Refused(err error) {
	x, invalid := errors.AsType[x509.CertificateInvalidError](err)
	if expired := invalid && x.Reason == x509.Expired; !expired || x.Cert == nil || x.Cert.IsCA {
		return
	}
	if _, err := c.now.Load().cas.issuer(x.Cert); err != nil {
		return // anybody can write a name into a certificate of his own
	}
	c.guarded.mu.Lock()
	defer c.guarded.mu.Unlock()
	c.guarded.note(x.Cert, c.Now())
}

// note remembers when the certificate that a peer has shown ends.
func (g *guarded) note(cert *x509.Certificate, now time.Time) {
	id, err := CertificateIdentity(cert)
	if err != nil || !id.Role.RunsDaemon() && id.Role != RoleClient {
		return
	}
	if g.peers == nil {
		g.peers = map[Identity]peerExpiry{}
	}
	g.peers[id] = peerExpiry{cert, now}
}

// remember keeps those who are connected, and forgets who is long gone.
func (g *guarded) remember(now time.Time) {
	for x := range g.open {
		id, err := CertificateIdentity(x.peer[0])
		if p, ok := g.peers[id]; err == nil && ok {
			p.seen = now
			g.peers[id] = p
		}
	}
	for id, p := range g.peers {
		if now.Sub(p.seen) > forgetPeer {
			delete(g.peers, id)
		}
	}
}
