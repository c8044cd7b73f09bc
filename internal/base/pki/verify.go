package pki

import (
	"crypto/x509"
	"fmt"
	"time"

	"github.com/redoubt-dr/redoubt"
)

// Verify returns the certificate of who has signed the text with Sign. ErrDenied unless it is of an
// authority that c trusts now, is not revoked, and has ended no longer ago than grace.
func (c *Credentials) Verify(context string, text []byte, s Signature, grace time.Duration) (*x509.Certificate, error) {
	fail := func(err error) (*x509.Certificate, error) {
		return nil, &redoubt.Error{Op: "verify signature of", Object: context, Err: fmt.Errorf("%w: %w", err, redoubt.ErrDenied)}
	}
	cert, err := x509.ParseCertificate(s.Certificate)
	if err != nil {
		return fail(err)
	}
	at := c.Now()
	if over := at.Sub(cert.NotAfter); over > 0 && over <= grace {
		at = cert.NotAfter
	}
	if _, err := c.now.Load().verify([]*x509.Certificate{cert}, at, x509.ExtKeyUsageAny); err != nil {
		return fail(err)
	}
	if err := cert.CheckSignature(x509.ECDSAWithSHA256, append([]byte(context+"\n"), text...), s.Value); err != nil {
		return fail(err)
	}
	return cert, c.Trust().Check(cert)
}
