package vsphere

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"net"
	"net/url"
	"time"

	"github.com/redoubt-dr/redoubt/internal/vcenter"
)

const (
	connectTimeout = 15 * time.Second // includes the TLS handshake
	silenceTimeout = 2 * time.Minute  // for a connection on which no byte moves
)

// trust opens TLS connections to one vCenter. It replaces govmomi's dialler, which ignores
// cancellation, and accepts a certificate from a known authority even if another one is pinned.
type trust struct {
	url         *url.URL
	fingerprint string
	roots       *x509.CertPool // nil for the system's
}

func newTrust(c vcenter.Connection) (t trust, err error) {
	address, err := vcenter.ParseAddress(c.Address)
	if err != nil {
		return t, err
	}
	t.url = &url.URL{Scheme: "https", Host: address, Path: "/sdk"}
	if c.Fingerprint != "" {
		t.fingerprint, err = vcenter.ParseFingerprint(c.Fingerprint)
	} else if c.CA != "" {
		if t.roots = x509.NewCertPool(); !t.roots.AppendCertsFromPEM([]byte(c.CA)) {
			err = fail(vcenter.ErrInvalid, "use a file in PEM format, such as certs/lin/*.0 from vCenter's download of root certificates", "the CA file contains no certificate")
		}
	}
	return t, err
}

func (t trust) verify(state tls.ConnectionState) error {
	leaf := state.PeerCertificates[0]
	got := vcenter.FingerprintOf(leaf.Raw)
	if t.fingerprint != "" {
		if got != t.fingerprint {
			return fail(vcenter.ErrCertificate, `if vCenter's certificate was replaced, confirm the new fingerprint with its administrator, and run "redoubt vcenter connect" again`,
				"the certificate has changed: its SHA-256 fingerprint is %s, but %s is pinned", got, t.fingerprint)
		}
		return nil
	}
	options := x509.VerifyOptions{DNSName: t.url.Hostname(), Roots: t.roots, Intermediates: x509.NewCertPool()}
	for _, c := range state.PeerCertificates[1:] {
		options.Intermediates.AddCert(c)
	}
	if _, err := leaf.Verify(options); err != nil {
		return fail(vcenter.ErrCertificate, `check the fingerprint at vCenter, and run "redoubt vcenter connect" with --fingerprint, or with the certificate of its CA in --ca-file`,
			"the certificate with the SHA-256 fingerprint %s is not trusted: %v", got, err)
	}
	return nil
}

// dial connects to the vCenter, and to nothing else. The handshake fails unless verify accepts it.
func (t trust) dial(ctx context.Context) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	address := t.url.Host
	if t.url.Port() == "" {
		address += ":443"
	}
	// VerifyConnection takes the place of the built-in verification, which cannot pin a certificate.
	dialer := tls.Dialer{Config: &tls.Config{ServerName: t.url.Hostname(), InsecureSkipVerify: true, VerifyConnection: t.verify}}
	conn, err := dialer.DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	return timedConn{conn}, nil
}

// A timedConn fails once neither direction has made progress for silenceTimeout. Unlike a limit on the
// whole request, this allows a slow upload.
type timedConn struct{ net.Conn }

func (c timedConn) Read(p []byte) (int, error) {
	_ = c.SetDeadline(time.Now().Add(silenceTimeout))
	return c.Conn.Read(p)
}

func (c timedConn) Write(p []byte) (int, error) {
	_ = c.SetDeadline(time.Now().Add(silenceTimeout))
	return c.Conn.Write(p)
}
