package enrol

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
)

// Newcomer is a machine or a person that gets its first certificate.
type Newcomer struct {
	Dir   string   // of the identity
	Name  string   // that it asks for; the token or an operator may give another one
	Fixed bool     // no other name will do: a configuration has it
	Hosts []string // its names and addresses
	Now   func() time.Time
}

// Found makes it the first node of a site with this authority.
func (n Newcomer) Found(s *pki.Signer) error {
	id := pki.Identity{Role: pki.RoleTarget, Name: n.Name}
	if err := id.Validate(); err != nil {
		return err
	}
	key, err := pki.NewApplicant(n.Dir)
	if err != nil {
		return err
	}
	cert, err := s.Issue(key.Proof.Leaf, id, n.Hosts, n.Now(), Life)
	if err != nil {
		return err
	}
	t := pki.Trust{Serial: 1, Signer: pki.KeyOf(s.Certificate)}
	for _, ca := range s.Chain() {
		t.Authorities = append(t.Authorities, ca.Raw)
	}
	return key.Settle(cert, t, s)
}

// Join has a new key certified by the token's site. If an operator must approve, it calls
// waits once, and waits until ctx is done. A second call goes on where the first has ended,
// and uses no token up.
func (n Newcomer) Join(ctx context.Context, t Token, waits func(name string, key pki.Fingerprint)) error {
	key, err := pki.NewApplicant(n.Dir)
	if err != nil {
		return err
	}
	v, err := n.apply(ctx, t, key)
	if err != nil && t.Mistyped && ctx.Err() == nil {
		return mistyped(err)
	}
	if err == nil && v.Pending {
		waits(v.Name, pki.KeyOf(key.Proof.Leaf))
		for name := v.Name; err == nil && v.Pending || errors.Is(err, redoubt.ErrUnavailable); v, err = n.apply(ctx, t, key) {
			if !sleep(ctx, time.Second) {
				return refuse("join as", name, redoubt.ErrUnavailable, "run `redoubt host approve "+name+"` on a secondary node, then repeat this command", "no operator has approved this host yet")
			}
		}
	}
	if err != nil {
		return err
	}
	cert, signers, err := v.parse()
	if err != nil || cert == nil {
		return refuse("join", "", redoubt.ErrCorrupt, "", "the node's response has no certificate (%v)", err)
	}
	if err := storePublicKey(n.Dir, v.PublicKey); err != nil { // Even an empty one replaces that of an earlier site.
		return err
	}
	return key.Settle(cert, v.Trust, signers...)
}

// mistyped explains a failure with a token whose checksum is wrong. It keeps the cause and its hint,
// because the tokens of version 0.4.0 and older have no checksum.
func mistyped(cause error) error {
	hint := "compare the token with the original"
	if next := redoubt.Hint(cause); next != "" {
		hint += "; if it is the same, " + next
	}
	return &redoubt.Error{Op: "join", Err: fmt.Errorf("the token is mistyped, unless version 0.4.0 or older created it: %w", cause), Hint: hint}
}

func (n Newcomer) apply(ctx context.Context, t Token, key *pki.Applicant) (v verdict, err error) {
	cfg := pki.ApplicantTLS(key.Proof, n.Now(), func(node, ca *x509.Certificate) error {
		if pki.KeyOf(ca) != t.Authority {
			return refuse("join at", node.Subject.CommonName, redoubt.ErrDenied, "create a token on a node of this site: redoubt token create --role "+string(t.Role),
				"the token is from another site, or was created before this site replaced its CA")
		}
		return nil
	})
	err = firstOf(t.Nodes, func(addr string) (err error) {
		v, err = remote(nil, addr, cfg)(ctx, application{Secret: t.Secret, Role: t.Role, Name: n.Name, Fixed: n.Fixed, Hosts: n.Hosts})
		return err
	})
	return v, err
}
