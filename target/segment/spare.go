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

// Freeing space begins with writing: compaction stores packs before it drops their inputs, and a
// log file is deleted only after its live records have been copied. So the log keeps spare files,
// each with the space of a log file, and accepts other shards only while it has them all.
//
// Where holes free space, nothing has to be copied, and one spare is enough. Elsewhere there is a
// second one. Packs leave one of the two, or the space of their inputs could not be freed.
var spareNames = []string{"spare", "spare2"}

// purpose says how many of the spare files a request may use.
type purpose uint8

const (
	storing   purpose = iota // none
	replacing                // one; see PutReplacement
	freeing                  // all; for tombstones and records that move out of a file
)

func (r *request) purpose() purpose {
	switch {
	case r.from != nil || r.h.Type == typeTombstone:
		return freeing
	case r.replaces:
		return replacing
	}
	return storing
}

// leastUrgent returns the purpose that decides what a batch may use.
func leastUrgent(rs []*request) purpose {
	p := freeing
	for _, r := range rs {
		p = min(p, r.purpose())
	}
	return p
}

// apart separates the least urgent requests from the others.
func apart(rs []*request) (least, others []*request) {
	p := leastUrgent(rs)
	for _, r := range rs {
		if r.purpose() == p {
			least = append(least, r)
		} else {
			others = append(others, r)
		}
	}
	return least, others
}

// sparesKept returns how many of spareNames must exist before anything is written for a purpose.
func (l *Log) sparesKept(p purpose) int {
	all := 1
	if l.noHoles.Load() {
		all = 2
	}
	return max(all-int(p), 0)
}

// keepSpares creates the spare files that a purpose must leave, unless they exist.
func (l *Log) keepSpares(p purpose) error {
	for i := 0; i < l.sparesKept(p); i++ { // The first file shows whether a second is needed.
		if err := l.keepSpare(filepath.Join(l.dir, spareNames[i])); err != nil {
			return err
		}
	}
	return nil
}

func (l *Log) keepSpare(name string) error {
	f, err := l.o.FS.OpenFile(name, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	size, err := f.Size()
	if err == nil && size < l.o.FileSize {
		if l.wholeExtents {
			l.overwriteInPlace(name)
		}
		if err = l.reserve(f, l.o.FileSize); err == nil {
			err = l.o.FS.SyncDir(l.dir)
		}
		if err == nil {
			if punchErr := l.tryHole(f); vfs.IsNoSpace(punchErr) {
				err = punchErr
			}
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

// spend makes a spare file the log file of this name and number. It returns fs.ErrNotExist if there
// is none that the purpose may use.
func (l *Log) spend(p purpose, name string, n uint64, key secret.KeyID) (vfs.File, error) {
	err := fs.ErrNotExist
	for i := len(spareNames) - 1; i >= l.sparesKept(p) && errors.Is(err, fs.ErrNotExist); i-- {
		err = l.o.FS.Rename(filepath.Join(l.dir, spareNames[i]), name)
	}
	if err != nil {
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

// Spare gives the space of the spare files to something more urgent on the same file system. They
// are created again as soon as there is room for them and for shards.
func (l *Log) Spare() error {
	for _, name := range spareNames {
		err := l.o.FS.Remove(filepath.Join(l.dir, name))
		if err == nil {
			err = l.o.FS.SyncDir(l.dir)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return &redoubt.Error{Op: "delete the file that reserves disk space in", Object: l.dir, Err: err}
		}
	}
	return nil
}
