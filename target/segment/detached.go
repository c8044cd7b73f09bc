package segment

import (
	"fmt"

	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

// CheckFiles makes the log fail if another program has deleted, moved or replaced one of its files.
// It would otherwise acknowledge shards that a restart loses. Shards can still be read.
func (l *Log) CheckFiles() {
	file := func(n uint64) *logFile {
		l.mu.RLock()
		defer l.mu.RUnlock()
		return l.files[n]
	}
	for _, n := range l.Numbers() {
		path := logFiles.Name(l.dir, n)
		// removeFile may have come in between. It forgets a file before it deletes it.
		if f := file(n); f != nil && vfs.Detached(f.File, path) && file(n) == f {
			l.fail(fmt.Errorf("%s was deleted, moved or replaced while in use", path))
			return
		}
	}
}
