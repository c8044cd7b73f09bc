package enrol

import (
	"cmp"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt/internal/base/pki"
)

// Find returns the host that an operator means by NAME or ROLE/NAME. It does not ask the cluster.
func (r *Registrar) Find(name string) (Host, error) {
	b := openBook(r.node.Catalog(), time.Time{})
	h, err := b.find(name)
	return h, cmp.Or(b.err, err)
}

// InvitingPerson returns the person who made the token with which id joined, and who could
// therefore hold its key. It returns "" if root on a node made the token, or if id joined with none.
func (r *Registrar) InvitingPerson(id pki.Identity) (string, error) {
	b := openBook(r.node.Catalog(), time.Time{})
	h, _ := get(b, hostTable, id.String())
	token, _ := get(b, tokenTable, h.Token) // Earlier versions did not set InvitedBy.
	by := cmp.Or(h.InvitedBy, token.By)
	if role, _, _ := strings.Cut(by, "/"); pki.Role(role).IsPerson() {
		return by, b.err
	}
	if h.Token != "" && by == "" {
		return "an unknown person", b.err
	}
	return "", b.err
}
