// Package coldcache makes a measurement begin with files that are on the disk only.
package coldcache

import (
	"errors"
	"io/fs"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

// Drop has the system forget what it has in memory of the files below dir, so
// that whoever reads first is not alone in reading from the disk.
func Drop(dir string) error {
	unix.Sync() // what is not written yet would stay
	return filepath.WalkDir(dir, func(name string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() {
			return err
		}
		if err := vfs.Evict(name); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return nil // a daemon removed it meanwhile
	})
}
