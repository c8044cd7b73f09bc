package main

import (
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/enrol"
)

// checkDataDir refuses to give a node a new identity while its data_dir holds another site, as it
// does after the package was purged. The daemon would go on as a member of the old cluster.
// authority is that of the site to join, and empty for a new site.
func (m *machine) checkDataDir(authority pki.Fingerprint) error {
	if m.role != pki.RoleTarget {
		return nil
	}
	dir := filepath.Join(m.dataDirInUse, "cluster")
	if _, err := os.Stat(filepath.Join(dir, "node.json")); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	refuse := func(why error) error {
		return &redoubt.Error{Op: "use data_dir", Object: m.dataDirInUse, Err: why,
			Hint: fmt.Sprintf("it may hold the only copy of recovery points (redoubt rescue %[1]s lists them); to start over, stop redoubtd, move %[1]s away or delete it, and run this again", m.dataDirInUse)}
	}
	old, err := cluster.ReadCatalog(dir)
	if err != nil {
		return refuse(fmt.Errorf("it holds a node's data that cannot be read (%v): %w", err, redoubt.ErrExists))
	}
	if len(old.Catalog.Nodes()) == 0 && old.Damage == nil { // the node never became a member
		return nil
	}
	trust, err := enrol.StoredTrust(old.Catalog)
	sameSite := err == nil && slices.ContainsFunc(trust.Certificates(), func(ca *x509.Certificate) bool { return pki.KeyOf(ca) == authority })
	if sameSite { // the node has lost only its key
		return nil
	}
	return refuse(fmt.Errorf("it holds node %s of another site: %w", old.ID, redoubt.ErrExists))
}
