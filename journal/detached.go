package journal

import (
	"slices"

	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

// Detached reports whether another program has deleted, moved or replaced the metadata files or the
// file that takes the next record. What is written to them would then not survive a crash.
func (j *Journal) Detached() bool {
	var files []vfs.File
	if j.ff != nil {
		files = append(files, j.ff.files[:]...)
	}
	j.mu.Lock()
	if n := len(j.chain); n > 0 {
		files = append(files, j.chain[n-1].file)
	} else if len(j.spare) > 0 {
		files = append(files, j.spare[0].file)
	}
	j.mu.Unlock()
	return slices.ContainsFunc(files, func(f vfs.File) bool { return vfs.Detached(f, f.Name()) })
}
