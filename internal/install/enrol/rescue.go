package enrol

import (
	"context"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
)

// RoleRescue is the role of a token that gives a rescue system a second certificate in a host's name.
// The host's own key is on the disks that are being restored, and stays valid. No certificate has
// this role, and nodes that do not know it refuse to create or redeem such a token.
const RoleRescue pki.Role = "rescue"

// RescueLife is how long a rescue system's certificate lasts, and the longest life of its token.
const RescueLife = 7 * 24 * time.Hour

const rescueHint = "run on a node: redoubt token create --role rescue --name HOST"

// ParseRescueToken is ParseToken for RoleRescue. It refuses other tokens, which could revoke the host's key.
func ParseRescueToken(s string) (Token, error) {
	t, err := splitToken(s)
	if err == nil && t.Role != RoleRescue {
		return Token{}, refuse("read token", "", redoubt.ErrInvalid, rescueHint, "the token is for the role %s, not for a rescue system", t.Role)
	}
	return t, err
}

func (b *book) checkRescueGrant(g Grant, life time.Duration) (Host, error) {
	if g.Name == "" || life > RescueLife || len(g.Labels) > 0 {
		return Host{}, refuse("create token", "", redoubt.ErrInvalid, rescueHint, "a rescue token must name a host, expire within seven days, and have no labels")
	}
	return b.rescuable(g.Name)
}

// rescuable returns the protected host of this name, unless it is shut out.
func (b *book) rescuable(name string) (Host, error) {
	h, err := b.find(pki.Identity{Role: pki.RoleSource, Name: name}.String())
	if err != nil {
		return h, err
	}
	if key, revoked := b.site.Revoked[h.ID().String()]; revoked && key == "" {
		h.State = Revoked // The book may be from a backup, and the trust not.
	}
	if h.State != Approved {
		return h, refuse("rescue host", name, redoubt.ErrDenied,
			"create a token with redoubt token create --name "+name+", and run redoubt join --replace TOKEN in the server's copy", "the host is %s", h.State)
	}
	return h, nil
}

// admitRescue redeems a rescue token. The key is not recorded as the host's, so recognise refuses
// to renew its certificate. The returned Host describes this use of the token.
func (r *Registrar) admitRescue(ctx context.Context, a application) (h Host, v verdict, err error) {
	err = r.amend(ctx, func(b *book) error {
		g, err := b.redeem(a.Secret, RoleRescue)
		if err != nil {
			return err
		}
		if h, err = b.rescuable(g.Name); err != nil {
			return err
		}
		h.Token, h.InvitedBy = g.ID(), g.By
		s, err := r.signer(b.site.Trust)
		if err != nil {
			return err
		}
		cert, err := s.IssueTemporary(a.shown, h.ID(), b.now, RescueLife)
		if err != nil {
			return err
		}
		if b.wasRevoked(h.ID()) { // so only the host's present key is accepted
			if b.site.Rescuers == nil {
				b.site.Rescuers = map[string]pki.Fingerprint{}
			}
			b.site.Rescuers[h.ID().String()] = pki.KeyOf(cert)
		}
		v = verdict{Name: h.Name, Trust: b.site.Trust, Certificate: cert.Raw}
		return nil
	})
	return h, v, err
}

// endRescues ends the rescue certificate and the unused rescue tokens of an identity that is being revoked.
func (b *book) endRescues(id pki.Identity) {
	if id.Role != pki.RoleSource {
		return
	}
	delete(b.site.Rescuers, id.String())
	for _, g := range all(b, tokenTable) {
		if g.Role == RoleRescue && g.Name == id.Name && g.Usable(b.now) {
			put(b, tokenTable, g.ID(), nil)
			b.endedTokens++
		}
	}
}
