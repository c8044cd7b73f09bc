package journal

import "github.com/redoubt-dr/redoubt/internal/base/vfs"

// Detached reports whether another program has deleted, moved or replaced the file that takes the
// next record. Records would then not survive a crash.
func (j *Journal) Detached() bool {
	var f vfs.File
	j.mu.Lock()
	if n := len(j.chain); n > 0 {
		f = j.chain[n-1].file
	} else if len(j.spare) > 0 {
		f = j.spare[0].file
	}
	j.mu.Unlock()
	return f != nil && vfs.Detached(f, f.Name())
}
