package pki

import (
	"crypto/ecdsa"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/redoubt-dr/redoubt"
)

// siteUnit marks the certificate of an authority whose key lies on the nodes of a site.
const siteUnit = "secondary site"

// OfSite reports whether the key of this authority lies on the nodes of a site.
func OfSite(ca *x509.Certificate) bool {
	return slices.Contains(ca.Subject.OrganizationalUnit, siteUnit)
}

// FromToken reports whether the certificate is of a site that issues all certificates itself, as
// one made by `redoubt site init` without an offline root does.
func (c *Credentials) FromToken() bool {
	ca := c.now.Load().issuer
	return OfSite(ca) && len(ca.PermittedURIDomains) == 0
}

// Signer is a site's authority with its key.
type Signer struct {
	Certificate *x509.Certificate
	Root        *x509.Certificate // that has delegated to it; nil: none has
	key         *ecdsa.PrivateKey
}

// NewSigner makes an authority without a root. It outlasts every site, so that one that
// was switched off for years can still renew its certificates.
func NewSigner(site string, now time.Time) (*Signer, error) {
	const longest = 64 // X.509's limit for a common name
	printable := utf8.ValidString(site) && !strings.ContainsFunc(site, func(r rune) bool { return !unicode.IsPrint(r) })
	if !printable || strings.TrimSpace(site) == "" || len(site) > longest {
		return nil, &redoubt.Error{Op: "name the site", Err: fmt.Errorf("the name %q must be printable text of 1 to %d bytes: %w", site, longest, redoubt.ErrInvalid), Hint: "give another name with --site-name"}
	}
	return newSigner(site, now, now.AddDate(100, 0, 0), nil, nil)
}

// SiteName returns the name of the secondary site. It is the name of the site's CA, so that hosts
// know it even while the site is unreachable.
func (c *Credentials) SiteName() string { return c.now.Load().issuer.Subject.CommonName }

func newSigner(site string, now, end time.Time, root *x509.Certificate, rootKey *ecdsa.PrivateKey) (*Signer, error) {
	key, err := newKey()
	if err != nil {
		return nil, err
	}
	tmpl := authorityTemplate(site, now, end)
	tmpl.Subject.SerialNumber = now.UTC().Format("20060102T150405Z") // tells the CAs of a rotation apart
	tmpl.Subject.OrganizationalUnit = []string{siteUnit}
	tmpl.NotBefore = now.AddDate(-1, 0, 0) // a clock that is wrong, here or at a host, shuts no host out
	parent, parentKey := tmpl, key
	if root != nil {
		parent, parentKey = root, rootKey
		for _, role := range DaemonRoles() {
			tmpl.PermittedURIDomains = append(tmpl.PermittedURIDomains, string(role))
		}
	}
	cert, err := certify(tmpl, &key.PublicKey, parent, parentKey)
	return &Signer{cert, root, key}, err
}

// Delegate has the authority in caDir, which stays offline, make one for a site: it
// issues to daemons only. Key and certificates go into the file out, which is never
// overwritten; ca.crt in caDir gets the new certificate, too.
func Delegate(caDir, out string, now time.Time) error {
	root, key, trusted, err := readIssuer(caDir)
	if err != nil {
		return err
	}
	s, err := newSigner(root.Subject.CommonName, now, root.NotAfter, root, key)
	if err != nil {
		return err
	}
	if err := writeFile(out, s.Encode(), 0o600, true); err != nil {
		return err
	}
	return replaceFile(filepath.Join(caDir, CACertFile), trusted.with(s.Certificate).encode(), 0o644)
}

// Chain returns its certificate, and that of its root if it has one.
func (s *Signer) Chain() []*x509.Certificate {
	if s.Root == nil {
		return []*x509.Certificate{s.Certificate}
	}
	return []*x509.Certificate{s.Certificate, s.Root}
}

// Encode returns key and chain as PEM.
func (s *Signer) Encode() []byte { return append(encodeKey(s.key), authorities(s.Chain()).encode()...) }

// ReadSigner reads a file that holds what Encode returned.
func ReadSigner(path string) (*Signer, error) {
	b, err := readFile(path)
	if err != nil {
		return nil, err
	}
	return ParseSigner(b)
}

// ParseSigner reads what Encode returned.
func ParseSigner(b []byte) (*Signer, error) {
	s := &Signer{}
	for blk, rest := pem.Decode(b); blk != nil; blk, rest = pem.Decode(rest) {
		switch cert, err := x509.ParseCertificate(blk.Bytes); {
		case err != nil:
			key, _ := x509.ParsePKCS8PrivateKey(blk.Bytes)
			s.key, _ = key.(*ecdsa.PrivateKey)
		case OfSite(cert):
			s.Certificate = cert
		default:
			s.Root = cert
		}
	}
	chain := s.Chain()
	keyMatches := s.key != nil && s.Certificate != nil && s.key.PublicKey.Equal(s.Certificate.PublicKey)
	if !keyMatches || s.Certificate.CheckSignatureFrom(chain[len(chain)-1]) != nil {
		return nil, &redoubt.Error{Op: "read the site's CA", Err: fmt.Errorf("the file does not contain the private key and matching certificates of a secondary site's CA: %w", redoubt.ErrInvalid), Hint: "run `redoubt ca delegate` to create such a file"}
	}
	return s, nil
}

// MayIssue refuses a role that the root has kept for itself, and any if the authority is
// not valid at now.
func (s *Signer) MayIssue(role Role, now time.Time) error {
	ca := s.Certificate
	if len(ca.PermittedURIDomains) > 0 && !slices.Contains(ca.PermittedURIDomains, string(role)) {
		return &redoubt.Error{Op: "issue a certificate for the role", Object: string(role), Err: fmt.Errorf("only the offline root CA may issue certificates for this role: %w", redoubt.ErrDenied),
			Hint: "on the computer that has the root CA, run: redoubt ca issue --role " + string(role) + " --name NAME"}
	}
	return validAt("of the site's CA", now, ca)
}

// Issue certifies the key of the certificate holder for id, until now+life. Validity begins
// with the authority's: a clock that is ahead issues nothing that others refuse.
func (s *Signer) Issue(holder *x509.Certificate, id Identity, hosts []string, now time.Time, life time.Duration) (*x509.Certificate, error) {
	if err := s.MayIssue(id.Role, now); err != nil {
		return nil, err
	}
	return certify(leafTemplate(id, hosts, s.Certificate.NotBefore, now.Add(life)), holder.PublicKey, s.Certificate, s.key)
}

// temporaryUnit is the organisational unit of a certificate that is not meant to be renewed.
const temporaryUnit = "temporary"

// IssueTemporary is Issue for a certificate that Credentials.Expiries leaves out until its last day.
func (s *Signer) IssueTemporary(holder *x509.Certificate, id Identity, now time.Time, life time.Duration) (*x509.Certificate, error) {
	if err := s.MayIssue(id.Role, now); err != nil {
		return nil, err
	}
	tmpl := leafTemplate(id, nil, s.Certificate.NotBefore, now.Add(life))
	tmpl.Subject.OrganizationalUnit = []string{temporaryUnit}
	return certify(tmpl, holder.PublicKey, s.Certificate, s.key)
}

func signerFile(dir string, key Fingerprint) string {
	return filepath.Join(dir, filepath.Base("authority-"+string(key)+".key"))
}

// Signer returns an authority whose key lies in the folder; else redoubt.ErrNotFound.
func (c *Credentials) Signer(key Fingerprint) (*Signer, error) {
	return ReadSigner(signerFile(c.dir, key))
}

// KeepSigner puts an authority's key into the folder, durably.
func (c *Credentials) KeepSigner(s *Signer) error { return s.keep(c.dir) }

func (s *Signer) keep(dir string) error {
	return replaceFile(signerFile(dir, KeyOf(s.Certificate)), s.Encode(), 0o600)
}
