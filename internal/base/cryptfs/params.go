package cryptfs

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/redoubt-dr/redoubt/internal/base/jsonfile"
	"github.com/redoubt-dr/redoubt/internal/base/secret"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

// Params say how the key of a directory is derived from a key of its group. They are not secret.
type Params struct {
	Group string       `json:"group"` // its UUID
	KeyID secret.KeyID `json:"key,string"`
	Salt  string       `json:"salt"`
}

// ParamsFile is the name of the unencrypted file that holds a directory's Params.
const ParamsFile = "encryption"

var paramsFormat = jsonfile.Format{Name: "redoubt-encryption", Version: 1}

// NewParams returns the Params for a new directory of a group, or nil if the group is not encrypted.
func NewParams(keys secret.GroupKeys, groupUUID string) (*Params, error) {
	if keys == nil {
		return nil, nil
	}
	id, _, err := keys.CurrentKey(groupUUID)
	if err != nil || id == 0 {
		return nil, err
	}
	return &Params{Group: groupUUID, KeyID: id, Salt: rand.Text()}, nil
}

// ReadParams returns the Params that are stored in dir, or nil if there are none.
func ReadParams(dir string) (*Params, error) {
	var p Params
	path := filepath.Join(dir, ParamsFile)
	if err := paramsFormat.Read(vfs.OS, path, &p); errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return &p, nil
}

// Write creates dir if necessary, and stores p in it durably.
func (p *Params) Write(dir string) error {
	if err := vfs.MakeDir(vfs.OS, dir, 1); err != nil {
		return err
	}
	return paramsFormat.Write(vfs.OS, filepath.Join(dir, ParamsFile), p)
}

// Key returns the directory's key.
func (p *Params) Key(keys secret.GroupKeys) (secret.Key, error) {
	if keys == nil {
		return secret.Key{}, secret.ErrNoKey
	}
	key, err := keys.Key(p.Group, p.KeyID)
	if err != nil {
		return secret.Key{}, err
	}
	return key.Derive("directory " + p.Salt), nil
}
