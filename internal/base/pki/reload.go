package pki

import (
	"bytes"
	"context"
	"crypto/sha256"
	"crypto/x509"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"github.com/redoubt-dr/redoubt"
)

// Reload reads the folder again and reports whether anything has changed. From
// then on new connections use what is new. The identity must be the same, and
// the certificate valid at now. On an error the old credentials stay in use.
func (c *Credentials) Reload(now time.Time) (changed bool, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	old, files := c.now.Load(), digestFiles(c.dir)
	if old == c.checked && files == c.checkedFiles { // An idle daemon should not keep verifying signatures.
		c.believe(readTrust(c.dir, old))
		return false, nil
	}
	id, m, err := read(c.dir)
	if err != nil {
		return false, err
	}
	stored := readTrust(c.dir, m)
	c.believe(stored)
	if bytes.Equal(m.cert.Leaf.Raw, old.cert.Leaf.Raw) && m.cas.equal(old.cas) {
		if m.open != old.open {
			c.now.Store(m)
		} else if files == digestFiles(c.dir) {
			c.checked, c.checkedFiles = old, files
		}
		return false, nil
	}
	if id != c.id {
		return false, &redoubt.Error{Op: "load certificate", Object: c.dir, Hint: "to change the name or role, edit the configuration and restart redoubtd",
			Err: fmt.Errorf("the certificate is for %s, but this daemon is %s: %w", id, c.id, redoubt.ErrInvalid)}
	}
	if err := m.valid(c.dir, now); err != nil {
		return false, err
	}
	if KeyOf(m.cert.Leaf) != KeyOf(old.cert.Leaf) && stored.Serial > 0 { // it may have joined another site
		c.trust.Store(&stored)
	}
	c.now.Store(m)
	return true, nil
}

// digestFiles covers the content of the certificates and the key, and the key's permissions.
func digestFiles(dir string) [sha256.Size]byte {
	var all []byte
	for _, name := range []string{NodeCertFile, NodeKeyFile, CACertFile} {
		b, _ := readFile(filepath.Join(dir, name)) // The digest changes, and read then reports the error.
		all = fmt.Appendf(all, "%d %s", len(b), b)
	}
	if st, err := os.Stat(filepath.Join(dir, NodeKeyFile)); err == nil {
		all = append(all, st.Mode().String()...)
	}
	return sha256.Sum256(all)
}

// Valid returns nil if the certificate and that of its authority are valid at now.
// Load does not ask: a daemon whose certificate has expired serves its disks all the same.
func (c *Credentials) Valid(now time.Time) error { return c.now.Load().valid(c.dir, now) }

func (m *material) valid(dir string, now time.Time) error {
	return validAt(dir, now, m.cert.Leaf, m.issuer)
}

func validAt(what string, now time.Time, certs ...*x509.Certificate) error {
	for _, x := range certs {
		if now.Before(x.NotBefore) || now.After(x.NotAfter) {
			return &redoubt.Error{Op: "load certificate", Object: what, Hint: "issue a new certificate, or correct the system clock",
				Err: fmt.Errorf("the certificate is valid only from %s to %s: %w", x.NotBefore.Format(time.RFC3339), x.NotAfter.Format(time.RFC3339), redoubt.ErrInvalid)}
		}
	}
	return nil
}

// Follow reloads at every tick, until ctx is done, and logs what came of it. An
// error is logged once, not at every tick: while somebody copies the files they
// do not fit each other. Then it ends the guarded connections whose peers would
// not get in any more.
func (c *Credentials) Follow(ctx context.Context, tick <-chan time.Time, log *slog.Logger) {
	said := ""
	for {
		var now time.Time
		select {
		case <-ctx.Done():
			return
		case now = <-tick:
		}
		changed, err := c.Reload(now)
		switch {
		case err == nil:
			said = ""
		case err.Error() != said:
			said = err.Error()
			log.Error("the certificate on disk cannot be used; keeping the previous certificate", "err", err, "hint", redoubt.Hint(err))
		}
		c.endRevoked()
		c.patrol(now)
		if changed {
			log.Info("certificate reloaded", "identity", c.id.String(), "expires", c.now.Load().cert.Leaf.NotAfter)
		}
	}
}
