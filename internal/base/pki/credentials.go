package pki

import (
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redoubt-dr/redoubt"
)

// Credentials are a node's own certificate and the authorities that it trusts.
// They may be shared and used concurrently, also during Reload.
type Credentials struct {
	// Now is the clock by which certificates are valid. Another one is set before any use.
	Now func() time.Time

	id  Identity
	dir string
	now atomic.Pointer[material]
	mu  sync.Mutex // one Reload at a time

	// Reload has found that files with this digest hold that material. Guarded by mu.
	checkedFiles [sha256.Size]byte
	checked      *material

	trust   atomic.Pointer[Trust]
	guarded guarded
	cluster atomic.Pointer[string]
	screen  atomic.Pointer[Screen]
}

// material is what one reading of the folder gave. It does not change.
type material struct {
	cert   tls.Certificate
	issuer *x509.Certificate // of cert
	cas    authorities       // issuer among them
	pool   *x509.CertPool    // of cas
	open   bool              // others than the key's owner and group may read it
}

// Load reads node.crt, node.key and ca.crt from dir, and site.json if it is there.
func Load(dir string) (*Credentials, error) {
	id, m, err := read(dir)
	if err != nil {
		return nil, err
	}
	t := readTrust(dir, m)
	c := &Credentials{Now: time.Now, id: id, dir: dir}
	c.trust.Store(&t)
	c.now.Store(m)
	return c, nil
}

func read(dir string) (Identity, *material, error) {
	fail := func(err error) (Identity, *material, error) { return Identity{}, nil, err }
	cert, key, err := readPair(filepath.Join(dir, NodeCertFile), filepath.Join(dir, NodeKeyFile))
	if err != nil && Applying(dir) { // Settle was cut short before its last step
		cert, key, err = readPair(filepath.Join(dir, NodeCertFile), filepath.Join(dir, applicantFile))
	}
	if err != nil {
		return fail(err)
	}
	id, err := CertificateIdentity(cert)
	if err != nil {
		return fail(err)
	}
	cas, err := readAuthorities(filepath.Join(dir, CACertFile))
	if err != nil {
		return fail(err)
	}
	issuer, err := cas.issuer(cert)
	if err != nil {
		return fail(&redoubt.Error{Op: "load certificate", Object: dir, Hint: "node.crt must be signed by a CA in ca.crt",
			Err: fmt.Errorf("%w: %w", redoubt.ErrInvalid, err)})
	}
	st, err := os.Stat(filepath.Join(dir, NodeKeyFile))
	if err != nil {
		return fail(err)
	}
	return id, &material{open: st.Mode().Perm()&0o007 != 0, cert: tls.Certificate{Certificate: [][]byte{cert.Raw}, PrivateKey: key, Leaf: cert}, issuer: issuer, cas: cas, pool: cas.pool()}, nil
}

// Identity returns whose credentials these are.
func (c *Credentials) Identity() Identity { return c.id }

// Dir returns the folder from which the credentials were loaded.
func (c *Credentials) Dir() string { return c.dir }

// Certificate returns the holder's own, with its key.
func (c *Credentials) Certificate() tls.Certificate { return c.now.Load().cert }

// Authorities returns those of ca.crt. Do not change them.
func (c *Credentials) Authorities() []*x509.Certificate { return c.now.Load().cas }

// ServerTLS returns a fresh configuration for accepting: TLS 1.3, a client
// certificate of our authority with a valid identity is required. protos are
// the ALPN protocols, in order of preference. It follows Reload: each handshake
// uses what is current. Connections that exist go on, unless they are guarded
// (Guard).
func (c *Credentials) ServerTLS(protos ...string) *tls.Config {
	cfg := c.server(protos)
	cfg.GetConfigForClient = func(*tls.ClientHelloInfo) (*tls.Config, error) { return c.server(protos), nil }
	return cfg
}

func (c *Credentials) server(protos []string) *tls.Config {
	m := c.now.Load()
	return &tls.Config{
		MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{m.cert}, NextProtos: protos,
		ClientAuth: tls.RequireAndVerifyClientCert, ClientCAs: m.pool, Time: c.Now,
		// Nothing resumes: each connection proves its identity anew.
		SessionTicketsDisabled: true,
		VerifyConnection: func(s tls.ConnectionState) error {
			return c.Trust().Check(s.PeerCertificates[0])
		},
	}
}

// ClientTLS returns a fresh configuration for connecting: the server must have
// a certificate of our authority and one of wantRoles (any role if empty). proto
// is the ALPN protocol; an empty one leaves ALPN to the caller (HTTP). It is
// for one connection, or for a program that ends soon: it does not follow Reload.
func (c *Credentials) ClientTLS(proto string, wantRoles ...Role) *tls.Config {
	m := c.now.Load()
	cfg := &tls.Config{
		MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{m.cert},
		// The chain and the role are checked below; only the host name is not.
		InsecureSkipVerify: true,
		VerifyConnection: func(s tls.ConnectionState) error {
			if err := m.verifyServer(s, c.Now(), wantRoles); err != nil {
				return err
			}
			return c.Trust().Check(s.PeerCertificates[0])
		},
	}
	if proto != "" {
		cfg.NextProtos = []string{proto}
	}
	return cfg
}

func (m *material) verifyServer(s tls.ConnectionState, now time.Time, want []Role) error {
	id, err := PeerIdentity(s)
	if err != nil {
		return err
	}
	if _, err := m.verify(s.PeerCertificates, now, x509.ExtKeyUsageServerAuth); err != nil {
		return Explain(err)
	}
	if len(want) > 0 && !slices.Contains(want, id.Role) {
		return &redoubt.Error{Op: "check peer", Object: id.String(), Hint: "check the address, because the daemon at that address does not have the expected role",
			Err: fmt.Errorf("the peer has the role %s instead of %v: %w", id.Role, want, redoubt.ErrDenied)}
	}
	return nil
}
