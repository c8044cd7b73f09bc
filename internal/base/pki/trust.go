package pki

import (
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/redoubt-dr/redoubt"
)

// TrustFile lies in an identity's folder once the site has told its holder anything.
const TrustFile = "site.json"

const lostHint = "a running daemon fetches the revocation list from the secondary site; otherwise copy " + TrustFile + " from another host, or run redoubt join again"

// Fingerprint names a public key: the first 128 bits of its SHA-256, in hex.
type Fingerprint string

// KeyOf returns the fingerprint of a certificate's key.
func KeyOf(c *x509.Certificate) Fingerprint {
	sum := sha256.Sum256(c.RawSubjectPublicKeyInfo)
	return Fingerprint(hex.EncodeToString(sum[:16]))
}

// Trust is what the secondary site tells every holder of a certificate. At a site
// without an authority of its own it has Serial and Revoked only.
type Trust struct {
	Serial uint64 `json:"serial"` // rises with each change
	// Revoked has the identities, as ROLE/NAME, whose certificates are refused: all but
	// those of the key that is given, if one is.
	Revoked     map[string]Fingerprint `json:"revoked,omitempty"`
	Authorities [][]byte               `json:"authorities,omitempty"` // DER: what ca.crt shall hold
	Signer      Fingerprint            `json:"signer,omitempty"`      // the one that issues
	Next        Fingerprint            `json:"next,omitempty"`        // will issue when all trust it
	Nodes       []string               `json:"nodes,omitempty"`       // HOST:PORT
	Rotating    bool                   `json:"rotating,omitempty"`    // some of Authorities are to go
	// Rescuers has one more accepted key for identities in Revoked: that of the host's rescue system.
	Rescuers map[string]Fingerprint `json:"rescuers,omitempty"`

	// Lost says why what the site has told is not known any more. Until it has told it again,
	// only nodes are let in.
	Lost error `json:"-"`
}

// Check returns redoubt.ErrDenied for a certificate that is revoked, or has no identity.
func (t Trust) Check(cert *x509.Certificate) error {
	id, err := CertificateIdentity(cert)
	if t.Lost != nil && id.Role != RoleTarget {
		return &redoubt.Error{Op: "check certificate of", Object: id.String(), Err: fmt.Errorf("the certificate may be revoked, because the revocation list cannot be read (%v): %w", t.Lost, redoubt.ErrDenied), Hint: lostHint}
	}
	if key, revoked := t.Revoked[id.String()]; revoked && key != KeyOf(cert) && t.Rescuers[id.String()] != KeyOf(cert) {
		return &redoubt.Error{Op: "check certificate of", Object: id.String(), Err: fmt.Errorf("the certificate is revoked: %w", redoubt.ErrDenied),
			Hint: "the certificate's holder needs a new key; see docs/guides/certificates.md"}
	}
	return err
}

// Certificates returns the authorities. What is no certificate of one is left out.
func (t Trust) Certificates() (out []*x509.Certificate) {
	for _, der := range t.Authorities {
		if c, err := x509.ParseCertificate(der); err == nil && c.IsCA {
			out = append(out, c)
		}
	}
	return out
}

// IssuerOf returns the authority that has signed cert, nil if none has.
func (t Trust) IssuerOf(cert *x509.Certificate) *x509.Certificate {
	ca, _ := authorities(t.Certificates()).issuer(cert)
	return ca
}

// Trust returns what the site has told last; the zero value if nothing. Do not change it.
func (c *Credentials) Trust() Trust { return *c.trust.Load() }

// believe takes t if it is newer than what is known. The caller holds c.mu.
func (c *Credentials) believe(t Trust) {
	if t.Serial > c.Trust().Serial {
		c.trust.Store(&t)
	}
}

const trustVersion = 1

type trustFile struct {
	Version int             `json:"version"`
	CRC     uint32          `json:"crc32c"`
	Trust   json.RawMessage `json:"trust"`
}

func (t Trust) encode() []byte {
	body, _ := json.Marshal(t) // has nothing that could fail
	b, _ := json.Marshal(trustFile{trustVersion, redoubt.Checksum(body), body})
	return append(b, '\n')
}

func decodeTrust(b []byte) (t Trust, err error) {
	var f trustFile
	switch err := json.Unmarshal(b, &f); {
	case err == nil && f.Version > trustVersion:
		return t, redoubt.ErrVersion
	case err != nil || f.Version != trustVersion || f.CRC != redoubt.Checksum(f.Trust) || json.Unmarshal(f.Trust, &t) != nil:
		return Trust{}, redoubt.ErrCorrupt
	}
	return t, nil
}

// readTrust returns what is stored beside these certificates. A daemon serves its disks
// whatever has become of that, so there is no error but Trust.Lost.
func readTrust(dir string, m *material) (t Trust) {
	path := filepath.Join(dir, TrustFile)
	b, err := os.ReadFile(path)
	if errors.Is(err, os.ErrNotExist) && !OfSite(m.issuer) {
		return t
	}
	if err == nil {
		t, err = decodeTrust(b)
	}
	if err != nil {
		t.Lost = &redoubt.Error{Op: "read", Object: path, Err: err, Hint: lostHint}
	}
	return t
}
