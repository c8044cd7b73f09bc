package pki

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
)

// authorities are the certificates of ca.crt, in any order: while an authority is
// changed for another one, both are in it.
type authorities []*x509.Certificate

func readAuthorities(path string) (authorities, error) {
	b, err := readFile(path)
	if err != nil {
		return nil, err
	}
	fail := func(err error) error {
		return &redoubt.Error{Op: "read certificates", Object: path, Err: fmt.Errorf("%w: %w", redoubt.ErrInvalid, err), Hint: "the file must contain only CA certificates in PEM format"}
	}
	var all authorities
	for blk, rest := pem.Decode(b); blk != nil; blk, rest = pem.Decode(rest) {
		if blk.Type != certificateBlock {
			return nil, fail(fmt.Errorf("the file has an unexpected PEM block %q", blk.Type))
		}
		c, err := x509.ParseCertificate(blk.Bytes)
		if err != nil {
			return nil, fail(err)
		}
		all = all.with(c)
	}
	if len(all) == 0 {
		return nil, fail(fmt.Errorf("the file has no PEM block %q", certificateBlock))
	}
	return all, nil
}

func (a authorities) has(c *x509.Certificate) bool { return slices.ContainsFunc(a, c.Equal) }

// with returns these and more, each once.
func (a authorities) with(more ...*x509.Certificate) authorities {
	for _, c := range more {
		if !a.has(c) {
			a = append(slices.Clip(a), c)
		}
	}
	return a
}

// pool returns those that are to be trusted.
func (a authorities) pool() *x509.CertPool {
	p := x509.NewCertPool()
	for _, c := range a {
		p.AddCert(c)
	}
	return p
}

// issuer returns the one that has signed cert; the error is that of the last.
func (a authorities) issuer(cert *x509.Certificate) (ca *x509.Certificate, err error) {
	for _, c := range a {
		if err = cert.CheckSignatureFrom(c); err == nil {
			return c, nil
		}
	}
	return nil, err
}

func (a authorities) equal(b authorities) bool {
	return slices.EqualFunc(a, b, func(x, y *x509.Certificate) bool { return bytes.Equal(x.Raw, y.Raw) })
}

// encode returns them as they stand in ca.crt.
func (a authorities) encode() (b []byte) {
	for _, c := range a {
		b = append(b, pem.EncodeToMemory(&pem.Block{Type: certificateBlock, Bytes: c.Raw})...)
	}
	return b
}

// readIssuer reads an authority's folder: its certificate, which may be one of
// several in ca.crt, its key, and all that are to be trusted.
func readIssuer(dir string) (ca *x509.Certificate, key *ecdsa.PrivateKey, all authorities, err error) {
	if all, err = readAuthorities(filepath.Join(dir, CACertFile)); err != nil {
		return nil, nil, nil, err
	}
	if key, err = readKey(filepath.Join(dir, CAKeyFile)); err != nil {
		return nil, nil, nil, err
	}
	i := slices.IndexFunc(all, func(c *x509.Certificate) bool { return key.PublicKey.Equal(c.PublicKey) })
	if i < 0 {
		return nil, nil, nil, misfit(filepath.Join(dir, CAKeyFile), filepath.Join(dir, CACertFile))
	}
	return all[i], key, all, nil
}

// verify checks that the first of certs is of one of the authorities at a time (zero:
// now), and returns until when that holds.
func (m *material) verify(certs []*x509.Certificate, at time.Time, use x509.ExtKeyUsage) (until time.Time, err error) {
	between := x509.NewCertPool()
	for _, x := range certs[1:] {
		between.AddCert(x)
	}
	chains, err := certs[0].Verify(x509.VerifyOptions{Roots: m.pool, Intermediates: between, CurrentTime: at, KeyUsages: []x509.ExtKeyUsage{use}})
	for _, chain := range chains {
		end := chain[0].NotAfter
		for _, c := range chain {
			if c.NotAfter.Before(end) {
				end = c.NotAfter
			}
		}
		if end.After(until) {
			until = end
		}
	}
	return until, err
}
