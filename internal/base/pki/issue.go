package pki

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"net"
	"net/url"
	"path/filepath"
	"time"

	"github.com/redoubt-dr/redoubt"
)

// The files of an authority's and of a node's folder.
const (
	CACertFile   = "ca.crt"
	CAKeyFile    = "ca.key"
	NodeCertFile = "node.crt"
	NodeKeyFile  = "node.key"
)

// skew is how far back a certificate's validity begins, for hosts whose clocks
// are behind.
const skew = time.Hour

// IssuedSince reports whether cert was issued by hand, by a trusted authority, at t or later.
func (c *Credentials) IssuedSince(cert *x509.Certificate, t time.Time) bool {
	ca, _ := c.now.Load().cas.issuer(cert)
	return ca != nil && cert.NotBefore.Add(skew).Unix() >= t.Unix()
}

// InitCA makes a new authority in dir: ca.crt and ca.key (mode 0600). It never
// overwrites one (redoubt.ErrExists).
func InitCA(dir, name string, validity time.Duration) error {
	return initCA(dir, name, time.Now(), validity)
}

func initCA(dir, name string, now time.Time, validity time.Duration) error {
	if err := redoubt.ValidName("CA name", name); err != nil {
		return err
	}
	if err := checkValidity(validity); err != nil {
		return err
	}
	key, err := newKey()
	if err != nil {
		return err
	}
	tmpl := authorityTemplate(name, now, now.Add(validity))
	cert, err := certify(tmpl, &key.PublicKey, tmpl, key)
	if err != nil {
		return err
	}
	return writePair(dir, CACertFile, CAKeyFile, cert.Raw, key)
}

// authorityTemplate allows no chain below it: an authority that a root has delegated to
// counts only while it is in ca.crt itself, and so can be taken back.
func authorityTemplate(name string, now, end time.Time) *x509.Certificate {
	return &x509.Certificate{
		Subject:   pkix.Name{CommonName: name, Organization: []string{"Redoubt"}},
		NotBefore: now.Add(-skew), NotAfter: end,
		IsCA: true, BasicConstraintsValid: true, MaxPathLenZero: true,
		KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign | x509.KeyUsageDigitalSignature,
	}
}

// Issue makes a certificate for id, signed by the authority in caDir, and puts
// node.crt, node.key (mode 0600) and a copy of ca.crt into outDir. hosts are
// names or IP addresses for clients that check them, such as curl. It never
// overwrites a key (redoubt.ErrExists).
func Issue(caDir, outDir string, id Identity, hosts []string, validity time.Duration) error {
	return issue(caDir, outDir, id, hosts, time.Now(), validity)
}

func issue(caDir, outDir string, id Identity, hosts []string, now time.Time, validity time.Duration) error {
	if err := id.Validate(); err != nil {
		return err
	}
	if err := checkValidity(validity); err != nil {
		return err
	}
	ca, caKey, trusted, err := readIssuer(caDir)
	if err != nil {
		return err
	}
	key, err := newKey()
	if err != nil {
		return err
	}
	cert, err := certify(leafTemplate(id, hosts, now.Add(-skew), now.Add(validity)), &key.PublicKey, ca, caKey)
	if err != nil {
		return err
	}
	if err := writePair(outDir, NodeCertFile, NodeKeyFile, cert.Raw, key); err != nil {
		return err
	}
	return writeFile(filepath.Join(outDir, CACertFile), trusted.encode(), 0o644, false)
}

func leafTemplate(id Identity, hosts []string, begin, end time.Time) *x509.Certificate {
	tmpl := &x509.Certificate{
		Subject:   pkix.Name{CommonName: id.Name, Organization: []string{"Redoubt"}},
		NotBefore: begin, NotAfter: end, URIs: []*url.URL{id.URI()},
		KeyUsage:    x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth, x509.ExtKeyUsageServerAuth},
	}
	for _, h := range hosts {
		if ip := net.ParseIP(h); ip != nil {
			tmpl.IPAddresses = append(tmpl.IPAddresses, ip)
		} else {
			tmpl.DNSNames = append(tmpl.DNSNames, h)
		}
	}
	return tmpl
}

// certify signs tmpl, which ends with its authority at the latest. crypto/x509 draws the serial number.
func certify(tmpl *x509.Certificate, key crypto.PublicKey, ca *x509.Certificate, caKey *ecdsa.PrivateKey) (*x509.Certificate, error) {
	if tmpl.NotAfter.After(ca.NotAfter) {
		tmpl.NotAfter = ca.NotAfter
	}
	der, err := x509.CreateCertificate(rand.Reader, tmpl, ca, key, caKey)
	if err != nil {
		return nil, &redoubt.Error{Op: "issue certificate", Object: tmpl.Subject.CommonName, Err: err}
	}
	return x509.ParseCertificate(der)
}

func checkValidity(v time.Duration) error {
	if v > 0 {
		return nil
	}
	return &redoubt.Error{Op: "issue a certificate valid for", Object: v.String(), Err: fmt.Errorf("the validity period must be positive: %w", redoubt.ErrInvalid)}
}

func newKey() (*ecdsa.PrivateKey, error) { return ecdsa.GenerateKey(elliptic.P256(), rand.Reader) }
