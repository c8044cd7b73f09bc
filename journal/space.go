package journal

import (
	"cmp"
	"errors"
	"os"
	"path/filepath"
	"slices"

	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

// SetMaxBytes changes Options.MaxBytes while the journal is used. Segment files that
// were made under a higher bound stay, unless Options.Shrink is set.
func (j *Journal) SetMaxBytes(n int64) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.o.MaxBytes = cmp.Or(n, DefaultMaxBytes)
	j.wake()
	j.cond.Broadcast()
}

// shrink deletes one unused segment file beyond MaxBytes, and reports whether it has. It takes the files
// in the order in which they would be reused, and each deletion is durable before the next.
func (j *Journal) shrink() bool {
	j.mu.Lock()
	if !j.o.Shrink || j.files <= j.maxFiles() || len(j.free) == 0 || j.free[0].pins > 0 {
		j.mu.Unlock()
		return false
	}
	s := j.free[0]
	j.free = slices.Delete(j.free, 0, 1)
	j.files--
	j.mu.Unlock()
	name := segmentName(j.dir, s.slot)
	if err := errors.Join(s.file.Close(), j.fs.Remove(name), j.fs.SyncDir(j.dir)); err != nil {
		j.log.Warn("cannot delete an unused journal segment", "file", name, "err", err)
	}
	return true
}

// Remove deletes the closed journal in dir, or what is left of one, durably. The folder
// stays, with whatever else is in it.
func Remove(dir string) error {
	entries, err := os.ReadDir(dir)
	if isMissing(err) {
		return nil
	}
	if err != nil {
		return err
	}
	for _, e := range entries {
		_, segment := segmentSlot(e.Name())
		_, dirty := isDirtyName(e.Name())
		if !segment && !dirty && !slices.Contains([]string{"facts-a", "facts-b", "index", "lock"}, e.Name()) {
			continue
		}
		if err := os.RemoveAll(filepath.Join(dir, e.Name())); err != nil {
			return err
		}
	}
	return vfs.OS.SyncDir(dir)
}
