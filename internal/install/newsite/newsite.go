// Package newsite passes the settings of a new site to its first nodes.
//
// Some protections are on for new sites, while upgraded sites must opt in. The program that creates
// a site therefore leaves a file in the identity directory of each founding node. The nodes commit
// its settings to the catalog, and then remove it.
package newsite

import (
	"errors"
	"io/fs"
	"path/filepath"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/jsonfile"
	"github.com/redoubt-dr/redoubt/internal/base/secret"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

const fileName = "new-site"

var format = jsonfile.Format{Name: "redoubt-new-site", Version: 1}

// Settings are what a new site starts with, besides encryption.
type Settings struct {
	Recovery      secret.Recipient `json:"recovery"` // the site's first recovery key
	DelayDeletion bool             `json:"delay_deletion,omitempty"`
	SiteFlush     bool             `json:"site_flush,omitempty"` // production.flush is "site" unless a policy sets it
}

// Write leaves the settings in an identity directory.
func Write(dir string, s Settings) error {
	if err := vfs.MakeDir(vfs.OS, dir, 2); err != nil {
		return err
	}
	return format.Write(vfs.OS, filepath.Join(dir, fileName), s)
}

// Read returns the settings in an identity directory, or nil if there are none.
func Read(dir string) (*Settings, error) {
	var s Settings
	path := filepath.Join(dir, fileName)
	if err := format.Read(vfs.OS, path, &s); errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, &redoubt.Error{Op: "read the settings of the new site from", Object: path, Err: err, Hint: "delete the file, start redoubtd, and run: redoubt key init"}
	}
	return &s, nil
}

// Remove deletes the settings, if there are any.
func Remove(dir string) error {
	if err := vfs.OS.Remove(filepath.Join(dir, fileName)); errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	return vfs.OS.SyncDir(dir)
}
