package enrol

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"slices"
	"strings"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
)

// Records and the confirmations of plans go by a person's name, and the maker of a token can use
// it. So an operator may give out only their own name and names that the site has not heard of. Any
// other name takes root on a node, who has the key of the site's authority anyway.

// ReserveNames tells the registrar about people who may have no certificate of the site. inUse
// returns why a name belongs to such a person, or "" if it does not.
func (r *Registrar) ReserveNames(inUse func(pki.Identity) string) { r.inUse.Store(&inUse) }

// mayGiveName checks that by, as in Grant.By, may give the name id to a key.
func (r *Registrar) mayGiveName(b *book, by string, id pki.Identity) error {
	if !id.Role.IsPerson() || !strings.HasPrefix(by, string(pki.RoleOperator)+"/") || by == id.String() {
		return nil
	}
	var why string
	if _, err := b.find(id.String()); err == nil || b.wasRevoked(id) {
		why = "the site has already issued a certificate with this name"
	} else if inUse := r.inUse.Load(); inUse != nil {
		why = (*inUse)(id)
	}
	if why == "" {
		return nil
	}
	return refuse("assign the name", id.String(), redoubt.ErrDenied, namedTokenHint(id), "%s may not request a certificate for a name that belongs to another person: %s", by, why)
}

func namedTokenHint(id pki.Identity) string {
	return "choose another name, or run this as root on a node: redoubt token create --role " + string(id.Role) + " --name " + id.Name
}

// wasRevoked reports whether a key of this name was ever revoked, removed or replaced.
func (b *book) wasRevoked(id pki.Identity) bool {
	_, was := b.site.Revoked[id.String()]
	return was
}

// endTokensOf deletes the usable tokens that a person has made, or that give that person's name. It
// spares a token that this book has changed, which is the one being used.
func (b *book) endTokensOf(id pki.Identity) {
	if !id.Role.IsPerson() {
		return
	}
	for _, g := range all(b, tokenTable) {
		theirs := g.By == id.String() || g.Role == id.Role && g.Name == id.Name
		if theirs && g.Usable(b.now) && !b.changed(tokenTable.Kind, g.ID()) {
			put(b, tokenTable, g.ID(), nil)
			b.endedTokens++
		}
	}
}

// invitedBy returns the hosts and people who joined with a token that id made, and are not shut out.
func (b *book) invitedBy(id pki.Identity) []Host {
	return slices.DeleteFunc(all(b, hostTable), func(h Host) bool {
		token, _ := get(b, tokenTable, h.Token) // earlier versions did not set InvitedBy
		return cmp.Or(h.InvitedBy, token.By) != id.String() || h.ID() == id || h.State != Approved && h.State != Pending
	})
}

// Readmit lets a revoked person sign in to the console again. The name is given a key that no one
// has, so its earlier certificates and sessions stay revoked. Readmit reports whether id was revoked.
func (r *Registrar) Readmit(ctx context.Context, id pki.Identity) (was bool, err error) {
	key := make([]byte, 16)
	_, _ = rand.Read(key) // It never fails.
	err = r.amend(ctx, func(b *book) error {
		except, revoked := b.site.Revoked[id.String()]
		was = revoked && except == "" && id.Role.IsPerson()
		if was {
			b.revoke(id, pki.Fingerprint(hex.EncodeToString(key)))
			put(b, hostTable, id.String(), nil)
		}
		return nil
	})
	return was, err
}
