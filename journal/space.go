package journal

import (
	"cmp"
	"os"
	"path/filepath"
	"slices"

	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

// SetMaxBytes changes Options.MaxBytes while the journal is used. Segment files that
// were made under a higher bound stay.
func (j *Journal) SetMaxBytes(n int64) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.o.MaxBytes = cmp.Or(n, DefaultMaxBytes)
	j.wake()
	j.cond.Broadcast()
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
