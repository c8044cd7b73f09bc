package pki

import (
	"crypto/ecdsa"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

// applicantFile holds a key from before its certificate is asked for until the identity's
// folder is complete: so joining can be interrupted anywhere, and run again.
const applicantFile = "joining.key"

// Applicant is a key that has no certificate yet.
type Applicant struct {
	Proof tls.Certificate // signed by the key itself: a handshake with it shows who has the key
	dir   string
	key   *ecdsa.PrivateKey
}

// Applying reports whether an Applicant has begun in dir, and not settled.
func Applying(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, applicantFile))
	return err == nil
}

// NewApplicant makes a key in dir, or goes on with that of an earlier call.
func NewApplicant(dir string) (*Applicant, error) {
	path := filepath.Join(dir, applicantFile)
	key, err := readKey(path)
	if errors.Is(err, redoubt.ErrNotFound) {
		if key, err = newKey(); err != nil {
			return nil, err
		}
		if err = vfs.MakeDir(vfs.OS, dir, 2); err == nil {
			err = replaceFile(path, encodeKey(key), 0o600)
		}
	}
	if err != nil {
		return nil, err
	}
	tmpl := &x509.Certificate{}
	cert, err := certify(tmpl, &key.PublicKey, tmpl, key)
	if err != nil {
		return nil, err
	}
	return &Applicant{tls.Certificate{Certificate: [][]byte{cert.Raw}, PrivateKey: key, Leaf: cert}, dir, key}, nil
}

// Settle makes the folder an identity, in place of any that it was. At every step Load takes
// it as the old one or as the new one.
func (a *Applicant) Settle(cert *x509.Certificate, t Trust, signers ...*Signer) error {
	if t.IssuerOf(cert) == nil || KeyOf(cert) != KeyOf(a.Proof.Leaf) {
		return &redoubt.Error{Op: "install the certificate in", Object: a.dir, Err: fmt.Errorf("the certificate is for a different key or from a different CA: %w", redoubt.ErrInvalid)}
	}
	unlock, err := lockFolder(a.dir)
	if err != nil {
		return err
	}
	defer unlock()
	for _, s := range signers {
		if err := s.keep(a.dir); err != nil {
			return err
		}
	}
	old, _ := readAuthorities(filepath.Join(a.dir, CACertFile)) // there may be none
	for _, f := range []struct {
		name string
		text []byte
	}{
		{CACertFile, old.with(t.Certificates()...).encode()},
		{TrustFile, t.encode()},
		{NodeCertFile, authorities{cert}.encode()},
		{CACertFile, authorities(t.Certificates()).encode()},
	} {
		if err := replaceFile(filepath.Join(a.dir, f.name), f.text, 0o644); err != nil {
			return err
		}
	}
	if err := os.Rename(filepath.Join(a.dir, applicantFile), filepath.Join(a.dir, NodeKeyFile)); err != nil {
		return err
	}
	return vfs.OS.SyncDir(a.dir)
}

// ApplicantTLS returns a configuration for connecting with a key whose certificate may be
// worth nothing. The server must be a node, valid at now, of an authority that trusts accepts.
func ApplicantTLS(proof tls.Certificate, now time.Time, trusts func(node, authority *x509.Certificate) error) *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{proof},
		InsecureSkipVerify: true, // see below
		VerifyConnection: func(s tls.ConnectionState) error {
			chain := s.PeerCertificates // crypto/tls has refused an empty one
			authority := chain[len(chain)-1]
			if err := trusts(chain[0], authority); err != nil {
				return err
			}
			return (&material{pool: authorities{authority}.pool()}).verifyServer(s, now, []Role{RoleTarget})
		},
	}
}

// ServeApplicantsTLS returns a configuration for accepting ApplicantTLS. All that the client
// proves is that it has the key of the certificate that it shows.
func (c *Credentials) ServeApplicantsTLS(proto string) *tls.Config {
	m := c.now.Load()
	cert := m.cert
	cert.Certificate = [][]byte{cert.Leaf.Raw, m.issuer.Raw}
	return &tls.Config{MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{cert}, NextProtos: []string{proto},
		ClientAuth: tls.RequireAnyClientCert, SessionTicketsDisabled: true}
}
