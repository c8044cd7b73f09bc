package setup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/secret"
	"github.com/redoubt-dr/redoubt/internal/install/enrol"
	"github.com/redoubt-dr/redoubt/internal/install/newsite"
)

// CreateSite creates the identity of a site's first node, unless an earlier run did. It uses
// the CA in the file authority, or a new one if that is empty. It sets RecoveryKey if the site is new.
func (m *Member) CreateSite(authority string) error {
	cred, err := m.credentials()
	switch {
	case err != nil:
		return err
	case cred != nil && cred.Identity().Role == pki.RoleTarget && cred.Trust().Signer != "":
		m.Name = cred.Identity().Name
		if m.SiteName != "" && m.SiteName != cred.SiteName() {
			return m.UsageError("to rename it, run redoubt site rotate --site-name NAME", "the site already has the name %q", cred.SiteName())
		}
		if m.newConfig != nil {
			m.Changed = true
			return m.changeAddress(cred)
		}
		return nil
	case cred != nil || m.configured:
		return &redoubt.Error{Op: "create the secondary site", Err: fmt.Errorf("this computer already has a certificate in %s or the configuration file %s: %w", m.Identity, m.ConfigPath, redoubt.ErrExists),
			Hint: "to start over, move the certificate directory and the configuration file elsewhere; to give a manually configured site its own CA, run redoubt site rotate as described in docs/guides/certificates.md"}
	}
	if err := m.checkDataDir(""); err != nil {
		return err
	}
	signer, err := pki.NewSigner(cmp.Or(m.SiteName, m.Name), time.Now())
	if authority != "" {
		signer, err = pki.ReadSigner(authority)
	}
	if err != nil {
		return err
	}
	// The settings come first, so that no interruption leaves a new site without them.
	key, err := secret.NewIdentity()
	if err == nil {
		err = newsite.Write(m.Identity, newsite.Settings{Recovery: key.Recipient(), DelayDeletion: true, SiteFlush: true})
	}
	if err == nil {
		err = m.newcomer().Found(signer)
	}
	if err == nil {
		m.RecoveryKey, m.Changed = &key, true
	}
	return err
}

// Join leaves a valid certificate of the token's site in the Identity directory. It calls
// waiting if an operator must approve the key first.
func (m *Member) Join(ctx context.Context, token enrol.Token, replace bool, waiting func(name string, key pki.Fingerprint)) error {
	token.Nodes = m.registrars
	cred, err := m.credentials()
	switch {
	case replace || cred == nil && err == nil:
		m.Changed = true
		if err := m.checkDataDir(token.Authority); err != nil {
			return err
		}
		if err = m.newcomer().Join(ctx, token, waiting); err == nil {
			cred, err = pki.Load(m.Identity)
		}
		if err == nil { // an abandoned "site init" must not change the site that was joined
			err = newsite.Remove(m.Identity)
		}
	case err == nil && cred.Identity().Role != token.Role:
		err = otherRole(token.Role, "the certificate in "+m.Identity+" belongs to "+cred.Identity().String())
	}
	if err != nil {
		return err
	}
	name := cred.Identity().Name
	if m.configured && m.Name != name {
		return &redoubt.Error{Op: "join as", Object: name, Err: fmt.Errorf("%s sets a different name, %s: %w", m.ConfigPath, m.Name, redoubt.ErrInvalid), Hint: "change the name in that file, and run this command again"}
	}
	before := cred.Certificate().Leaf
	if err = enrol.Renew(ctx, cred, token.Nodes, token.Authority); errors.Is(err, redoubt.ErrDenied) {
		return &redoubt.Error{Op: "join the site", Err: fmt.Errorf("the certificate in %s was issued by a different site, or the site that issued the token rejects it: %w", m.Identity, err),
			Hint: "to get a new certificate, run redoubt join --replace TOKEN; if the site already knows this name, use a token created with --name " + name}
	} else if err != nil {
		return err
	}
	m.Changed = m.Changed || !before.Equal(cred.Certificate().Leaf)
	m.Name, m.nodes = name, cred.Trust().Nodes
	if replace && m.configured {
		if err := m.dropDeadTargets(ctx, cred); err != nil { // The daemon also uses the addresses in its identity.
			m.Warnings = append(m.Warnings, fmt.Sprintf("%s keeps the addresses of former nodes, which does no harm: %v", m.ConfigPath, err))
		}
	}
	if m.Role == pki.RoleClient {
		return pki.LinkForNBD(m.Identity)
	}
	return m.Relays.checkNames(ctx, cred)
}

func otherRole(role pki.Role, here string) error {
	return &redoubt.Error{Op: "set up this computer in the role", Object: string(role), Err: fmt.Errorf("%s, which is a different role than the one requested: %w", here, redoubt.ErrDenied),
		Hint: "use a token for the role that this computer already has, or a token of another site; any other second role needs its own --identity and --config"}
}

// credentials returns the member's credentials, or nil if it has none or is replacing them.
func (m *Member) credentials() (*pki.Credentials, error) {
	cred, err := pki.Load(m.Identity)
	if _, key := os.Stat(filepath.Join(m.Identity, pki.NodeKeyFile)); err != nil && (errors.Is(key, fs.ErrNotExist) || pki.Applying(m.Identity)) {
		return nil, nil
	}
	return cred, err
}

func (m *Member) newcomer() enrol.Newcomer {
	n := enrol.Newcomer{Dir: m.Identity, Name: m.Name, Fixed: m.configured, Now: time.Now}
	if host, _, err := net.SplitHostPort(m.Advertise); err == nil {
		n.Hosts = []string{host}
	}
	return n
}

// checkDataDir refuses to give a node a new identity while its data_dir holds another site, as it
// does after the package was purged. The daemon would continue as a member of the old cluster.
// authority is that of the site to join, and empty for a new site.
func (m *Member) checkDataDir(authority pki.Fingerprint) error {
	if m.Role != pki.RoleTarget {
		return nil
	}
	dir := filepath.Join(m.dataDirInUse, "cluster")
	if _, err := os.Stat(filepath.Join(dir, "node.json")); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	refuse := func(why error) error {
		return &redoubt.Error{Op: "use data_dir", Object: m.dataDirInUse, Err: why,
			Hint: fmt.Sprintf("the directory may hold the only copy of recovery points (redoubt rescue %[1]s lists them); to start over, stop redoubtd, move %[1]s away or delete it, and run this command again", m.dataDirInUse)}
	}
	old, err := cluster.ReadCatalog(dir)
	if err != nil {
		return refuse(fmt.Errorf("the directory holds a node's data that cannot be read (%v): %w", err, redoubt.ErrExists))
	}
	if len(old.Catalog.Nodes()) == 0 && old.Damage == nil { // the node never became a member
		return nil
	}
	trust, err := enrol.StoredTrust(old.Catalog)
	if err == nil && hasAuthority(trust, authority) { // the node has lost only its key
		return nil
	}
	return refuse(fmt.Errorf("the directory holds the data of node %s, which belongs to another site: %w", old.ID, redoubt.ErrExists))
}
