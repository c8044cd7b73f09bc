package enrol

import (
	"bytes"
	"context"
	"crypto/x509"
	"slices"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
)

// A new authority replaces the old one in three steps. Each begins when all hosts have
// taken the one before, so any two of them accept each other at all times:
//
//  1. all trust both (Trust.Next);
//  2. all get a certificate of the new one (Trust.Signer);
//  3. all trust the new one alone, and its root.

// Authority says how the site's authority is.
type Authority struct {
	Signer   pki.Fingerprint // empty: the site has none
	Step     int             // of a rotation, 1 or 2; 0: none is under way
	WaitsFor []string        // ROLE/NAME
}

// Rotate begins to replace the site's authority by next, or to give the site its first one.
// nil: one is made. A rotation that is under way begins again.
func (r *Registrar) Rotate(ctx context.Context, next *pki.Signer) (a Authority, err error) {
	if next == nil {
		if next, err = pki.NewSigner(r.cred.SiteName(), r.cred.Now()); err != nil {
			return a, err
		}
	}
	if err := next.MayIssue(pki.RoleTarget, r.cred.Now()); err != nil {
		return a, err
	}
	if err := r.cred.WouldTrust(next); err != nil {
		return a, err
	}
	if err := r.cred.KeepSigner(next); err != nil {
		return a, err
	}
	err = r.amend(ctx, func(b *book) error {
		if len(b.site.Authorities) == 0 {
			b.trust(r.cred.Authorities()...)
		}
		b.trust(next.Chain()...)
		b.site.Next, b.site.Rotating, b.site.Without = pki.KeyOf(next.Certificate), true, nil
		a = b.authority()
		return nil
	})
	return a, err
}

// RotateWithout has the rotation go on without these hosts. They must join again.
func (r *Registrar) RotateWithout(ctx context.Context, names []string) (a Authority, err error) {
	err = r.amend(ctx, func(b *book) error {
		const op = "finish the CA rotation without host"
		if !b.site.Rotating {
			return refuse(op, names[0], redoubt.ErrState, "first run: redoubt site rotate", "no CA rotation is in progress")
		}
		for _, name := range names {
			h, err := b.find(name)
			if err != nil {
				return err
			}
			if b.member(h) && r.node.Alive(redoubt.NodeID(h.Name)) {
				return refuse(op, name, redoubt.ErrState, "the node's log shows why it has not switched to the new CA", "the node is running, and would be locked out of the cluster")
			}
			b.site.Without = append(b.site.Without, h.ID().String())
		}
		a = b.authority()
		return nil
	})
	return a, err
}

func (b *book) trust(more ...*x509.Certificate) {
	for _, ca := range more {
		if !slices.ContainsFunc(b.site.Authorities, func(der []byte) bool { return bytes.Equal(der, ca.Raw) }) {
			b.site.Authorities = append(b.site.Authorities, ca.Raw)
		}
	}
}

func (b *book) authority() Authority {
	s := b.site
	a := Authority{Signer: s.Signer}
	if !s.Rotating {
		return a
	}
	if a.Step = 2; s.Next != "" {
		a.Step = 1
	}
	for _, h := range b.hosts() {
		done := a.Step == 1 && h.Ready == s.Next || a.Step == 2 && h.Issuer == s.Signer
		if h.State == Approved && !done && (h.Key != "" || h.Role.RunsDaemon()) && !slices.Contains(s.Without, h.ID().String()) {
			a.WaitsFor = append(a.WaitsFor, h.ID().String())
		}
	}
	return a
}

// advance takes the next step of a rotation, if it waits for no host.
func (b *book) advance() {
	s := &b.site
	switch a := b.authority(); {
	case len(a.WaitsFor) > 0:
	case a.Step == 1:
		s.Signer, s.Next = s.Next, ""
	case a.Step == 2:
		before := s.Trust
		s.Authorities, s.Rotating, s.Without = nil, false, nil
		for _, ca := range before.Certificates() {
			if pki.KeyOf(ca) == s.Signer {
				b.trust(ca, before.IssuerOf(ca))
			}
		}
	}
}
