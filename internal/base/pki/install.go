package pki

import (
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/redoubt-dr/redoubt"
)

// retiredFile collects the authorities that left ca.crt: old receipts are verified with it.
const retiredFile = "retired.crt"

// Install takes what the site has told, unless newer is known, and a certificate for the
// same key, if one is given. Connections of revoked peers end before it returns, also if the
// folder cannot be written. At every step the folder is one that Load takes.
func (c *Credentials) Install(t Trust, cert *x509.Certificate) error {
	c.mu.Lock()
	c.believe(t)
	c.mu.Unlock()
	c.endRevoked()
	changed, err := c.store(cert)
	if err == nil && changed {
		_, err = c.Reload(c.Now())
	}
	return err
}

// store brings the folder up to date, and reports whether certificates have changed.
func (c *Credentials) store(cert *x509.Certificate) (changed bool, err error) {
	unlock, err := lockFolder(c.dir) // `redoubt renew` may run beside the daemon
	if err != nil {
		return false, err
	}
	defer unlock()
	_, m, err := read(c.dir)
	if err != nil {
		return false, err
	}
	if KeyOf(m.cert.Leaf) != KeyOf(c.Certificate().Leaf) {
		return false, &redoubt.Error{Op: "update the certificates in", Object: c.dir, Err: fmt.Errorf("the private key in the directory has been replaced since it was loaded: %w", redoubt.ErrState)}
	}
	t, stored := c.Trust(), readTrust(c.dir, m)
	if stored.Serial > t.Serial {
		t = stored
	}
	if changed = cert != nil || len(t.Authorities) > 0 && !authorities(stored.Certificates()).equal(t.Certificates()); changed {
		// A root that an administrator has added stays: a rotation will come to it.
		added := slices.DeleteFunc(slices.Clone(m.cas), func(ca *x509.Certificate) bool {
			return OfSite(ca) || ca == m.issuer || authorities(stored.Certificates()).has(ca)
		})
		if err := c.storeCertificates(m, added.with(t.Certificates()...), cert); err != nil {
			return false, err
		}
	}
	if stored.Serial == t.Serial {
		return changed, nil
	}
	return changed, replaceFile(filepath.Join(c.dir, TrustFile), t.encode(), 0o644)
}

func (c *Credentials) storeCertificates(m *material, want authorities, cert *x509.Certificate) error {
	if err := m.cas.vouchFor(want); err != nil {
		return err
	}
	caFile := filepath.Join(c.dir, CACertFile)
	if cert == nil {
		want = want.with(m.issuer)
	} else {
		id, _ := CertificateIdentity(cert)
		if ca, _ := want.issuer(cert); ca == nil || id != c.id || KeyOf(cert) != KeyOf(m.cert.Leaf) {
			return &redoubt.Error{Op: "renew certificate", Object: c.dir, Err: fmt.Errorf("the new certificate has a different name, key or CA: %w", redoubt.ErrInvalid)}
		}
		if err := validAt(c.dir, c.Now(), cert); err != nil {
			return err
		}
		if err := replaceFile(caFile, m.cas.with(want...).encode(), 0o644); err != nil {
			return err
		}
		if err := replaceFile(filepath.Join(c.dir, NodeCertFile), authorities{cert}.encode(), 0o644); err != nil {
			return err
		}
	}
	if err := c.retire(slices.DeleteFunc(slices.Clone(m.cas), want.has)); err != nil {
		return err
	}
	return replaceFile(caFile, want.encode(), 0o644)
}

// vouchFor refuses authorities that a site may not add to these. One that has a root, or
// no authority at all, cannot give itself more than the root has signed.
func (a authorities) vouchFor(others authorities) error {
	if slices.ContainsFunc(a, func(ca *x509.Certificate) bool { return OfSite(ca) && ca.CheckSignatureFrom(ca) == nil }) {
		return nil
	}
	roots := slices.DeleteFunc(slices.Clone(a), OfSite)
	for _, ca := range others {
		if root, _ := roots.issuer(ca); root == nil && !a.has(ca) {
			return &redoubt.Error{Op: "trust the CA", Object: ca.Subject.CommonName, Err: fmt.Errorf("the CA is not signed by any root certificate in %s: %w", CACertFile, redoubt.ErrDenied),
				Hint: "create the CA with `redoubt ca delegate` and pass it as --authority; to use a new root, add it to ca.crt on each host by hand"}
		}
	}
	return nil
}

// WouldTrust returns why Install would refuse the authority.
func (c *Credentials) WouldTrust(s *Signer) error { return c.now.Load().cas.vouchFor(s.Chain()) }

// retire keeps the certificates of authorities, and deletes their keys.
func (c *Credentials) retire(gone authorities) error {
	if len(gone) == 0 {
		return nil
	}
	path := filepath.Join(c.dir, retiredFile)
	before, _ := os.ReadFile(path) // whatever it holds: that must not keep an authority trusted
	for _, ca := range gone {
		if err := os.Remove(signerFile(c.dir, KeyOf(ca))); err != nil && !errors.Is(err, os.ErrNotExist) {
			return err
		}
	}
	return replaceFile(path, append(before, gone.encode()...), 0o644)
}
