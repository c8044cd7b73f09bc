// Package cryptfs encrypts files that are overwritten in place, sector by sector, as disk encryption does.
//
// Each 512-byte sector is encrypted with XTS-AES-256 and stays at its offset. There are no nonces
// and no other state, so a crash, a reused file or a restored copy cannot repeat a key stream, and
// a torn write leaves each sector either old or new, as in a plain file. A stored sector of zeros is
// read as zeros, so holes and preallocated space keep their meaning.
//
// XTS hides content, but not which sectors were written, and someone who sees a file twice learns
// which 16-byte blocks have changed. It detects neither damage nor a wrong key: the formats that use
// it have their own checksums, and must verify the key before they open a file.
package cryptfs

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/redoubt-dr/redoubt/internal/base/secret"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

// New returns a file system that encrypts the content of its files in below. It is meant for one
// directory, because each file's key is derived from key and the file's base name. The only file
// that can be renamed to NAME is therefore NAME.tmp, which has the same key.
func New(below vfs.FS, key secret.Key) vfs.FS { return cryptFS{below, key} }

// FileKey returns the key that New uses for a file.
func FileKey(key secret.Key, path string) secret.Key { return key.Derive("file " + keyName(path)) }

func keyName(path string) string { return strings.TrimSuffix(filepath.Base(path), ".tmp") }

type cryptFS struct {
	vfs.FS
	key secret.Key
}

func (c cryptFS) OpenFile(name string, flag int, perm os.FileMode) (vfs.File, error) {
	if flag&os.O_WRONLY != 0 { // writing a part of a sector needs the rest of it
		flag = flag&^os.O_WRONLY | os.O_RDWR
	}
	f, err := c.FS.OpenFile(name, flag, perm)
	if err != nil {
		return nil, err
	}
	return Wrap(f, FileKey(c.key, name)), nil
}

func (c cryptFS) Rename(oldName, newName string) error {
	if fi, err := c.Stat(oldName); err == nil && !fi.IsDir() && keyName(oldName) != keyName(newName) {
		return &os.LinkError{Op: "rename encrypted file", Old: oldName, New: newName, Err: errors.ErrUnsupported}
	}
	return c.FS.Rename(oldName, newName)
}

func (c cryptFS) Lock(name string) (io.Closer, error) {
	if l, ok := c.FS.(vfs.Locker); ok {
		return l.Lock(name)
	}
	return io.NopCloser(nil), nil
}

func (c cryptFS) OverwriteInPlace(dir string) error {
	if o, ok := c.FS.(vfs.Overwriter); ok {
		return o.OverwriteInPlace(dir)
	}
	return nil
}
