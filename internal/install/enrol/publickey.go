package enrol

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"path/filepath"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/jsonfile"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/rpc"
	"github.com/redoubt-dr/redoubt/internal/base/secret"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

// A host encrypts its seeds with the site's public key. The key comes with every verdict, so the host
// has it from the moment that it joins. It is no part of the trust, because a version that does not
// know the field would store the trust without it, and never be sent the same serial again.
const (
	methodPublicKey = "enrol.public-key" // takes an empty object, and returns null if the site has no keys
	publicKeyFile   = "site.pub"         // in a host's identity directory
)

var publicKeyFormat = jsonfile.Format{Name: "redoubt-site-key", Version: 1}

// PublicKeyFunc returns the site's public key, or nil if the site has no keys.
type PublicKeyFunc func() (secret.PublicKey, error)

// storePublicKey leaves the file alone if it has this key already.
func storePublicKey(dir string, key secret.PublicKey) error {
	if old, err := readPublicKey(dir); err == nil && bytes.Equal(old, key) {
		return nil
	}
	return publicKeyFormat.Write(vfs.OS, filepath.Join(dir, publicKeyFile), key)
}

// readPublicKey returns nil if the host has never been given a key.
func readPublicKey(dir string) (key secret.PublicKey, _ error) {
	path := filepath.Join(dir, publicKeyFile)
	err := publicKeyFormat.Read(vfs.OS, path, &key)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, &redoubt.Error{Op: "read the site's public key in", Object: path, Err: err, Hint: "repeat the command when this host can reach the secondary site"}
	}
	return key, nil
}

// PublicKey asks the site for its newest public key, and otherwise returns the one that the host has
// stored. The result is nil only if a node has answered that it has no key, or is too old to have one.
func PublicKey(ctx context.Context, cred *pki.Credentials, site rpc.CallFunc) (secret.PublicKey, error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	var newest secret.PublicKey
	unanswered := site(ctx, methodPublicKey, struct{}{}, &newest)
	if unanswered == nil && len(newest) > 0 {
		return newest, nil
	}
	stored, err := readPublicKey(cred.Dir())
	if err != nil || len(stored) > 0 {
		return stored, err
	}
	if unanswered == nil || errors.Is(unanswered, redoubt.ErrNotFound) {
		return nil, nil
	}
	return nil, refuse("get the key that encrypts seeds", "", redoubt.ErrUnavailable, "repeat the command when this host can reach the secondary site; redoubt doctor tests the connection",
		"this host has no copy of it, and the secondary site has not sent it (%v)", unanswered)
}
