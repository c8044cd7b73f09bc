package enrol

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"slices"
	"strings"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/effect"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
)

// Hosts lists all that the site knows, and how its authority is.
func (r *Registrar) Hosts(ctx context.Context) (hosts []Host, a Authority, err error) {
	err = r.amend(ctx, func(b *book) error {
		hosts, a = b.hosts(), b.authority()
		for i, h := range hosts {
			if labels, ok := get(b, labelTable, h.Name); ok && h.Role == pki.RoleSource {
				hosts[i].Labels = labels
			}
		}
		return nil
	})
	return hosts, a, err
}

// KnownHosts returns the hosts in this node's copy of the catalog. It does not ask the cluster.
func (r *Registrar) KnownHosts() []Host { return slices.Clone(r.view().hosts) }

// Expiries returns when the certificates of the sources and NBD clients that have joined will
// end, whether they are connected to this node or not. It does not ask the cluster.
func (r *Registrar) Expiries() (out []pki.Expiry) {
	for _, h := range r.view().hosts {
		if h.State == Approved && (h.Role == pki.RoleSource || h.Role == pki.RoleClient || h.Role == pki.RoleRunner || h.Role == pki.RoleRelay) && h.Ends.After(r.cred.Now()) {
			out = append(out, pki.Expiry{Kind: pki.ExpiryPeer, Holder: h.ID().String(), Ends: h.Ends})
		}
	}
	return out
}

// operate changes the host that an operator has named, and returns it.
func (r *Registrar) operate(ctx context.Context, name string, change func(*book, *Host) error) (h Host, err error) {
	err = r.amend(ctx, func(b *book) (err error) {
		if h, err = b.find(name); err != nil {
			return err
		}
		return change(b, &h)
	})
	return h, err
}

// Approve lets a host in that waits, or was denied. One that was revoked needs cert: a
// certificate of a new key that was issued by hand. by is who asks, as in Grant.By.
func (r *Registrar) Approve(ctx context.Context, name string, cert *x509.Certificate, by string) (Host, error) {
	return r.operate(ctx, name, func(b *book, h *Host) error {
		const op = "approve host"
		if cert != nil {
			id, _ := pki.CertificateIdentity(cert)
			if _, revoked := b.site.Revoked[id.String()]; id != h.ID() || !revoked || !r.cred.IssuedSince(cert, h.RevokedAt) {
				return refuse(op, name, redoubt.ErrInvalid, "", "the certificate for %s cannot be accepted: to readmit a revoked host, use a new certificate in that host's name, issued with redoubt ca issue after the revocation", id)
			}
			// The key is not entered as the host's: it gets in by that certificate, or not at all.
			*h = Host{Role: h.Role, Name: h.Name, Alias: h.Alias, State: Approved, RevokedAt: h.RevokedAt}
			if ca := b.site.IssuerOf(cert); ca != nil && pki.OfSite(ca) {
				h.InvitedBy = by // The certificate may come from the caller's own token.
			}
			b.revoke(id, pki.KeyOf(cert))
			b.putHost(*h)
			return nil
		}
		switch h.State {
		case Revoked:
			return refuse(op, name, redoubt.ErrState, "the host must join with a new key: redoubt token create --role "+string(h.Role)+" --name "+h.Name+"; or issue a certificate by hand and pass it with --certificate", "the host is revoked")
		case Pending, Denied:
			b.approve(h)
			b.putHost(*h)
		}
		return nil
	})
}

// Deny refuses a host that waits.
func (r *Registrar) Deny(ctx context.Context, name string) (Host, error) {
	return r.operate(ctx, name, func(b *book, h *Host) error {
		if h.State != Pending && h.State != Denied {
			return refuse("deny host", name, redoubt.ErrState, "to block the host, run: redoubt host revoke "+name, "the host is already %s", h.State)
		}
		h.State = Denied
		b.putHost(*h)
		return nil
	})
}

// Rename gives a host that waits another name. One that has a certificate keeps the name in
// it, by which its groups know it, and gets an alias. by is who asks, as in Grant.By.
func (r *Registrar) Rename(ctx context.Context, name, to, by string) (Host, error) {
	return r.operate(ctx, name, func(b *book, h *Host) error {
		id := pki.Identity{Role: h.Role, Name: to}
		switch err := cmp.Or(b.vacant(id), r.mayGiveName(b, by, id)); {
		case to == h.Name:
			h.Alias = ""
		case err != nil:
			return err
		case h.State == Pending:
			put(b, hostTable, h.ID().String(), nil)
			h.Name = to
		default:
			h.Alias = to
		}
		b.putHost(*h)
		return nil
	})
}

// Revocation is the result of Revoke.
type Revocation struct {
	Host
	EndedTokens int
	Invited     []Host // joined with its tokens, and are not revoked with it
}

// A ProtectedError says that Revoke or Remove changed nothing, because the name means a protected identity.
type ProtectedError struct{ Host Host }

func (e *ProtectedError) Error() string {
	return e.Host.ID().String() + " is protected from revocation"
}

func checkProtected(h Host, protected []string) error {
	if h.State != Revoked && slices.Contains(protected, h.ID().String()) {
		return &ProtectedError{h}
	}
	return nil
}

// Revoke refuses all certificates of a host, and ends a person's tokens. As ROLE/NAME it need not be known.
// protected lists the identities, as ROLE/NAME, that the caller may not revoke.
func (r *Registrar) Revoke(ctx context.Context, name string, protected ...string) (out Revocation, err error) {
	var changed bool // The time of the revocation is renewed in any case.
	err = r.amend(effect.Ignore(ctx), func(b *book) error {
		h, err := b.find(name)
		if role, short, whole := strings.Cut(name, "/"); whole && errors.Is(err, redoubt.ErrNotFound) {
			h = Host{Role: pki.Role(role), Name: pki.FoldName(short)}
			err = h.ID().Validate()
			if h.Role.IsPerson() { // A user of the console may have a name that no certificate can.
				err = pki.CheckPersonName(h.Name)
			}
		}
		if err != nil {
			return err
		}
		refusal := checkProtected(h, protected)
		except, revoked := b.site.Revoked[h.ID().String()]
		changed = h.State != Revoked || !revoked || except != ""
		h.State, h.RevokedAt = Revoked, b.now
		b.revoke(h.ID(), "")
		b.putHost(h)
		out = Revocation{Host: h, EndedTokens: b.endedTokens, Invited: b.invitedBy(h.ID())}
		changed = changed || b.endedTokens > 0
		return cmp.Or(r.canSpare(b, h), refusal, effect.Permit(ctx, changed))
	})
	effect.Note(ctx, changed && err == nil)
	return out, err
}

// canSpare refuses to revoke a node without which the others would be no majority, or could not
// read all data of a site that has retention locks.
func (r *Registrar) canSpare(b *book, h Host) error {
	if !b.member(h) {
		return nil
	}
	usable := func(id redoubt.NodeID) bool {
		key, revoked := b.site.Revoked[pki.Identity{Role: pki.RoleTarget, Name: string(id)}.String()]
		return (!revoked || key != "") && r.node.Alive(id)
	}
	nodes, left := b.catalog.Nodes(), 0
	for _, n := range nodes {
		if usable(n.ID) {
			left++
		}
	}
	if left <= len(nodes)/2 {
		return refuse("revoke", h.ID().String(), redoubt.ErrState, "first add a node, or start the nodes that are down", "only %d of %d nodes would be left, which is not a quorum", left, len(nodes))
	}
	if _, interval := b.catalog.LockClock(); interval > 0 {
		if lost := b.catalog.LostWithout(redoubt.NodeID(h.Name), usable); lost > 0 {
			return refuse("revoke", h.ID().String(), redoubt.ErrState, "first start or replace the nodes that are down or revoked, or drain this node",
				"the site has retention locks, and %d segments could not be read without this node", lost)
		}
	}
	return nil
}

func (b *book) member(h Host) bool {
	n, ok := b.catalog.Node(redoubt.NodeID(h.Name))
	return ok && h.Role == pki.RoleTarget && n.State.Member()
}

// Remove forgets a host that has no groups and is no member. Its certificates are revoked,
// and its name is free. protected is as in Revoke.
func (r *Registrar) Remove(ctx context.Context, name string, protected ...string) (Host, error) {
	return r.operate(ctx, name, func(b *book, h *Host) error {
		const op = "remove host"
		switch {
		case b.member(*h):
			return refuse(op, name, redoubt.ErrState, "first run: redoubt node remove "+h.Name, "the host is a node of the cluster")
		case len(h.Groups) > 0:
			return refuse(op, name, redoubt.ErrState, "run `redoubt group forget` for each group first, or run `redoubt host revoke` to block the host and keep its recovery points",
				"the secondary site still has %d groups of this host, such as %s", len(h.Groups), h.Groups[0])
		case h.State == Approved || h.Issuer != "":
			b.revoke(h.ID(), "")
		}
		put(b, hostTable, h.ID().String(), nil)
		if h.Role == pki.RoleSource {
			put(b, labelTable, h.Name, nil)
		}
		return checkProtected(*h, protected)
	})
}
