package enrol

import (
	"context"
	"crypto/x509"
	"slices"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/netmux"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
)

// Renew brings credentials up to date at one of the nodes: what they trust, and their
// certificate if it is due, also if it has expired. The node must be of an authority that they
// trust, or of the one that is given.
func Renew(ctx context.Context, cred *pki.Credentials, nodes []string, authority pki.Fingerprint) error {
	return renewBy(ctx, nil, cred, nodes, authority)
}

// renewBy is Renew with the caller's ways to the nodes.
func renewBy(ctx context.Context, ways netmux.Ways, cred *pki.Credentials, nodes []string, authority pki.Fingerprint) error {
	trusts := func(node, ca *x509.Certificate) error {
		if pki.KeyOf(ca) != authority && !slices.ContainsFunc(cred.Authorities(), ca.Equal) {
			return refuse("check node", node.Subject.CommonName, redoubt.ErrDenied, "if the site has replaced its CA, run: redoubt join TOKEN", "the node's certificate is from an unknown CA")
		}
		return cred.Trust().Check(node)
	}
	return firstOf(nodes, func(addr string) error {
		return renewAt(ctx, cred, func(ctx context.Context, a application) (verdict, error) {
			return remote(ways, addr, pki.ApplicantTLS(cred.Certificate(), cred.Now(), trusts))(ctx, a)
		})
	})
}

// renewAt applies until a verdict brings nothing new: then the site knows what the holder has.
func renewAt(ctx context.Context, cred *pki.Credentials, d desk) error {
	for range 4 {
		a := application{shown: cred.Certificate().Leaf, Ready: ready(cred)}
		v, err := d(ctx, a)
		if err != nil {
			return err
		}
		cert, signers, err := v.parse()
		if err != nil {
			return err
		}
		for _, s := range signers {
			if lacksKey(cred, pki.KeyOf(s.Certificate)) {
				if err := cred.KeepSigner(s); err != nil {
					return err
				}
			}
		}
		if err := cred.Install(v.Trust, cert); err != nil {
			return err
		}
		if len(v.PublicKey) > 0 {
			if err := storePublicKey(cred.Dir(), v.PublicKey); err != nil {
				return err
			}
		}
		if cert == nil && a.Ready == v.Trust.Next && !lacksKey(cred, v.Trust.Signer) {
			return nil
		}
	}
	return refuse("renew the certificate of", cred.Identity().String(), redoubt.ErrUnavailable, "if the node that has the CA's private key cannot be recovered, run: redoubt site rotate", "the node lacks the private key of one of the secondary site's CAs")
}

// ready returns the next authority if the holder is prepared for it.
func ready(cred *pki.Credentials) pki.Fingerprint {
	next := cred.Trust().Next
	if lacksKey(cred, next) || !slices.ContainsFunc(cred.Authorities(), func(ca *x509.Certificate) bool {
		return pki.KeyOf(ca) == next && cred.Now().After(ca.NotBefore)
	}) {
		return ""
	}
	return next
}

// lacksKey reports whether the holder is a node, and does not have this authority's key.
func lacksKey(cred *pki.Credentials, authority pki.Fingerprint) bool {
	if cred.Identity().Role != pki.RoleTarget || authority == "" {
		return false
	}
	_, err := cred.Signer(authority)
	return err != nil
}
