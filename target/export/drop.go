package export

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// drop deletes the closed instance in dir: what it wrote, then its pin, last its
// spec, which says meanwhile that the instance is over. Whatever is left after a
// crash or an error, reopen deletes at the next start.
func drop(dir string, s Spec, unpin func(*Spec) error) error {
	s.Over = true
	_ = writeSpec(dir, s) // a full disk must not keep it from being emptied
	es, err := os.ReadDir(dir)
	for _, e := range es {
		if e.Name() != specFile {
			err = errors.Join(err, os.RemoveAll(filepath.Join(dir, e.Name())))
		}
	}
	if s.Kind == KindTest {
		err = errors.Join(err, unpin(&s))
	}
	if err != nil {
		return err
	}
	return os.RemoveAll(dir)
}

func (nd *node) drop(dir string, s Spec) error { return drop(dir, s, nd.unpin) }

// sweep deletes the folders in root that a crash left before their spec was written. A folder that
// has other files has lost its spec, and stays.
func sweep(root string) error {
	dirs, err := filepath.Glob(filepath.Join(root, "*", "*"))
	for _, d := range dirs {
		entries, unreadable := os.ReadDir(d)
		used := slices.ContainsFunc(entries, func(e os.DirEntry) bool { return !strings.Contains(e.Name(), specFile) || e.Name() == specFile })
		if unreadable == nil && !used {
			err = errors.Join(err, os.RemoveAll(d))
		}
	}
	return err
}
