package keyring

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/secret"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

// Offline is the versions of a ring that stopped nodes have left.
type Offline struct{ rings []*stored }

// Add collects the ring from a node's catalog, and the copy in its data directory.
// Either may be missing or damaged, because one readable version is enough.
func (f *Offline) Add(c *catalog.Catalog, dir string) {
	if s, _ := ringTable.Get(c, ringName); s != nil {
		f.rings = append(f.rings, s)
	}
	var saved nodeCopy
	if copyFormat.Read(vfs.OS, filepath.Join(dir, copyName), &saved) == nil && saved.Ring != nil {
		f.rings = append(f.rings, saved.Ring)
	}
}

// Encrypted reports whether the site has encrypted data.
func (f *Offline) Encrypted() bool {
	for _, s := range f.rings {
		if s.Encrypt {
			return true
		}
	}
	return false
}

// Unlock returns the keys of every version that a recovery key or a node's identity opens.
func (f *Offline) Unlock(id secret.Identity) (secret.GroupKeys, error) {
	var keys []secret.Key
	var newest *stored
	cause := secret.ErrWrongKey
	for _, s := range f.rings {
		if o, err := s.unwrap(id); err == nil {
			keys = append(keys, o.secrets.Keys...)
		} else if !errors.Is(err, secret.ErrWrongKey) {
			cause = err
		}
		if newest == nil || len(s.IDs) > len(newest.IDs) {
			newest = s
		}
	}
	switch {
	case newest == nil:
		return nil, &redoubt.Error{Op: "unlock the data", Err: fmt.Errorf("the data directories have no key ring: %w", redoubt.ErrNotFound)}
	case keys == nil:
		return nil, &redoubt.Error{Op: "unlock the data with key", Object: id.Recipient().Fingerprint(), Err: cause,
			Hint: "use the recovery key with the fingerprint " + newest.Recovery.Fingerprint() + ", or the file " + FileName + " of one of the site's nodes"}
	}
	return opened{}.withKeys(keys), nil
}

// KeepForNextCluster must be called before the cluster in a stopped node's data directory gets a new
// identity. Otherwise the node would discard its copy of the ring as that of another cluster,
// although the copy may have keys that the catalog lacks.
func KeepForNextCluster(dir string) error {
	path := filepath.Join(dir, copyName)
	var saved nodeCopy
	err := copyFormat.Read(vfs.OS, path, &saved)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, redoubt.ErrCorrupt) { // there is nothing to keep
		return nil
	}
	if err == nil {
		err = copyFormat.Write(vfs.OS, path, nodeCopy{Ring: saved.Ring})
	}
	if err != nil {
		return &redoubt.Error{Op: "update the key ring", Object: path, Err: err}
	}
	return nil
}
