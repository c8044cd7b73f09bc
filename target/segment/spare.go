package segment

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/secret"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

// spareName is a file that keeps the room of one log file. A file whose records are
// dead but for a few goes when these have moved, and on a full disk there would be no
// room to move them to: it would stay full whatever is deleted.
const spareName = "spare"

// frees reports whether the requests only lead to free room: records that move out of
// a file, and tombstones.
func frees(rs []*request) bool {
	for _, r := range rs {
		if r.from == nil && r.h.Type != typeTombstone {
			return false
		}
	}
	return true
}

// apart returns the requests that only lead to free room, and the others.
func apart(rs []*request) (freeing, others []*request) {
	for i, r := range rs {
		if frees(rs[i : i+1]) {
			freeing = append(freeing, r)
		} else {
			others = append(others, r)
		}
	}
	return freeing, others
}

// keepSpare sees to it that the spare file is there.
func (l *Log) keepSpare() error {
	name := filepath.Join(l.dir, spareName)
	f, err := l.o.FS.OpenFile(name, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	size, err := f.Size()
	if err == nil && size < l.o.FileSize {
		if err = reserve(f, l.o.FileSize); err == nil {
			err = l.o.FS.SyncDir(l.dir)
		}
	}
	err = errors.Join(err, f.Close())
	if vfs.IsNoSpace(err) { // half of one is of no use
		if rerr := l.o.FS.Remove(name); rerr != nil {
			return errors.Join(err, rerr)
		}
	}
	return err
}

// spend makes the spare file the log file of this name and number.
func (l *Log) spend(name string, n uint64, key secret.KeyID) (vfs.File, error) {
	spare := filepath.Join(l.dir, spareName)
	if err := l.o.FS.Rename(spare, name); err != nil {
		return nil, err
	}
	f, err := l.o.FS.OpenFile(name, os.O_RDWR, 0o600)
	if err != nil {
		return nil, err
	}
	if err := l.found(f, n, key); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// Spare gives the spare file's room to something more urgent on the same file
// system. It is kept again as soon as there is room for it and for shards.
func (l *Log) Spare() error {
	err := l.o.FS.Remove(filepath.Join(l.dir, spareName))
	if err == nil {
		err = l.o.FS.SyncDir(l.dir)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return &redoubt.Error{Op: "delete the file that reserves disk space in", Object: l.dir, Err: err}
	}
	return nil
}
