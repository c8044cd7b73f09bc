package enrol

import (
	"cmp"
	"context"
	"crypto/x509"
	"regexp"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
)

const joinAgain = "run `redoubt token create --role ROLE --name NAME` on a secondary node, then `redoubt join --replace TOKEN` here"

// A Join is the first use of a token by a key. Host may be incomplete if Err is not nil.
type Join struct {
	Host Host
	From string
	Err  error
}

// OnJoin has report called after each Join.
func (r *Registrar) OnJoin(report func(Join)) { r.joins.Store(&report) }

// apply judges an application. It is all that the site issues without an operator.
func (r *Registrar) apply(ctx context.Context, a application) (v verdict, err error) {
	var h Host
	var isNew bool
	defer func() {
		if report := r.joins.Load(); report != nil && isNew {
			(*report)(Join{Host: h, From: a.from, Err: err})
		}
	}()
	if a.Role == RoleRescue {
		isNew = true
		h, v, err = r.admitRescue(ctx, a)
		return v, err
	}
	err = r.amend(ctx, func(b *book) (err error) {
		key := pki.KeyOf(a.shown)
		isNew = a.Secret != "" && !slices.ContainsFunc(r.view().hosts, func(h Host) bool { return h.Key == key })
		if h, err = r.recognise(b, a); err != nil {
			return err
		}
		if a.Fixed && a.Name != h.Name {
			return refuse("join as", a.Name, redoubt.ErrDenied, "check that this is the right host; if it is, change the name key in its configuration", "the token or an operator has assigned this host a different name, %s", h.Name)
		}
		// The book may be from a backup, and the trust not.
		if key, revoked := b.site.Revoked[h.ID().String()]; revoked && key != h.Key && h.State == Approved {
			h.State = Revoked
		}
		if h.State != Approved && h.State != Pending {
			return refuse("issue a certificate to", h.ID().String(), redoubt.ErrDenied, joinAgain, "an operator has %s this host", h.State)
		}
		h.note(a, b.site.Trust)
		b.putHost(h)
		v.Trust = b.site.Trust
		return nil
	})
	if err != nil || h.State == Pending {
		return verdict{Name: h.Name, Pending: true}, err
	}
	v.Name = h.Name
	if h.Role == pki.RoleTarget {
		if v.Signers, err = r.welcomeNode(ctx, h, v.Trust); err != nil {
			return verdict{}, err
		}
	}
	if h.Role == pki.RoleSource {
		v.PublicKey, _ = r.publicKey() // A node without the keys must still issue certificates. The host asks again.
	}
	cert, err := r.issueIfDue(a.shown, h.ID(), h.Hosts, v.Trust)
	if cert != nil {
		v.Certificate = cert.Raw
	}
	return v, err
}

// recognise returns whose key it is: by the book, by a token, or by a certificate that
// was issued by hand.
func (r *Registrar) recognise(b *book, a application) (Host, error) {
	key := pki.KeyOf(a.shown)
	for _, h := range r.view().hosts { // no older than the book
		if h.Key == key && (a.Secret == "" || h.Role == a.Role) {
			return b.reconsider(h, a)
		}
	}
	if a.Secret != "" {
		return r.newcomer(b, a)
	}
	if err := b.site.Check(a.shown); err != nil {
		return Host{}, err
	}
	// What the site's own authority has signed proves nothing here: it may be stolen.
	id, _ := pki.CertificateIdentity(a.shown)
	ca := b.site.IssuerOf(a.shown)
	byHand := ca != nil && !pki.OfSite(ca) && b.now.Before(a.shown.NotAfter) && id.Role.RunsDaemon()
	pinned := ca != nil && pki.OfSite(ca) && b.site.Revoked[id.String()] == key // and the book is from a backup
	if founder := a.shown.Equal(r.cred.Certificate().Leaf); !byHand && !pinned && !founder {
		return Host{}, refuse("issue a certificate to", id.String(), redoubt.ErrDenied, joinAgain, "the secondary site does not know this host's key")
	}
	h, _ := get(b, hostTable, id.String())
	h.Role, h.Name, h.Key, h.State, h.Hosts = id.Role, id.Name, key, Approved, hostsOf(a.shown)
	return h, nil
}

// reconsider approves a key that never had a certificate, if it comes with another token that says so.
func (b *book) reconsider(h Host, a application) (Host, error) {
	if a.Secret == "" || h.State == Approved || h.Issuer != "" || h.Token == (Grant{Hash: hashSecret(a.Secret)}).ID() {
		return h, nil
	}
	g, err := b.redeem(a.Secret, a.Role)
	if err != nil {
		return h, err
	}
	if g.Name != "" && g.Name != h.Name {
		return h, refuse("join as", g.Name, redoubt.ErrExists, "on a secondary node, run: redoubt host remove "+h.Name, "this host's key has already requested the name %s", h.Name)
	}
	if h.Token = g.ID(); g.Name != "" || g.Approved && h.State == Pending {
		b.approve(&h)
	}
	return h, nil
}

var hostName = regexp.MustCompile(`^[\w.:-]{1,253}$`)

// newcomer returns the host that a token lets in.
func (r *Registrar) newcomer(b *book, a application) (Host, error) {
	g, err := b.redeem(a.Secret, a.Role)
	if err != nil {
		return Host{}, err
	}
	h := Host{Role: g.Role, Name: cmp.Or(g.Name, a.Name), Key: pki.KeyOf(a.shown), State: Pending, Hosts: a.Hosts, From: a.from, Token: g.ID(), InvitedBy: g.By, Labels: g.Labels}
	if len(h.Hosts) > 8 || slices.ContainsFunc(h.Hosts, func(s string) bool { return !hostName.MatchString(s) }) {
		return h, refuse("join", "", redoubt.ErrInvalid, "check the value of --advertise", "%q is not a list of at most 8 host names or addresses", h.Hosts)
	}
	if err := r.mayGiveName(b, g.By, h.ID()); err != nil {
		return h, err
	}
	if g.Name == "" && h.Role.IsPerson() && b.wasRevoked(h.ID()) {
		return h, refuse("assign the name", h.ID().String(), redoubt.ErrExists, namedTokenHint(h.ID()), "the name belonged to a person whose certificate was revoked")
	}
	if old, err := b.find(h.ID().String()); err == nil && g.Name != "" { // it takes that one's place, and labels
		h.Name, h.Alias, h.Labels = old.Name, old.Alias, nil
		b.revoke(h.ID(), h.Key)
	} else if err := b.vacant(h.ID()); err != nil {
		return h, err
	}
	if g.Approved {
		b.approve(&h)
	}
	return h, nil
}

// welcomeNode lets a node into the cluster, and returns the keys of the authorities for it.
func (r *Registrar) welcomeNode(ctx context.Context, h Host, t pki.Trust) (signers [][]byte, err error) {
	id := redoubt.NodeID(h.Name)
	switch n, known := r.node.Catalog().Node(id); {
	case !known && h.Token != "":
		err = r.node.Invite(ctx, id)
	case !known || n.State == catalog.NodeRemoved:
		err = refuse("issue a certificate to", h.ID().String(), redoubt.ErrDenied, "`redoubt node list` shows the members", "the node is not a member of the cluster")
	}
	if err != nil {
		return nil, err
	}
	for _, key := range []pki.Fingerprint{t.Signer, t.Next} {
		if s, err := r.cred.Signer(key); err == nil { // else it asks another node
			signers = append(signers, s.Encode())
		}
	}
	return signers, nil
}

// issueIfDue returns the certificate that follows old, nil if it is not time for one.
func (r *Registrar) issueIfDue(old *x509.Certificate, id pki.Identity, hosts []string, t pki.Trust) (*x509.Certificate, error) {
	if !due(old, t, r.cred.Now()) {
		return nil, nil
	}
	s, err := r.signer(t)
	if err != nil {
		return nil, err
	}
	return s.Issue(old, id, hosts, r.cred.Now(), Life)
}

// due reports whether the site has a better certificate to give than this one.
func due(cert *x509.Certificate, t pki.Trust, now time.Time) bool {
	if t.Signer == "" {
		return false
	}
	ca := t.IssuerOf(cert)
	return ca == nil || pki.KeyOf(ca) != t.Signer || cert.NotAfter.Sub(now) < Life/3 && cert.NotAfter.Before(ca.NotAfter)
}

func hostsOf(cert *x509.Certificate) []string {
	out := slices.Clone(cert.DNSNames)
	for _, ip := range cert.IPAddresses {
		out = append(out, ip.String())
	}
	return out
}
