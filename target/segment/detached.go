package segment

import (
	"errors"
	"fmt"
	"slices"

	"github.com/redoubt-dr/redoubt"
)

// maxRecent is how many records of a file one call of CheckFiles looks for.
const maxRecent = 8

// CheckFiles makes the log fail if another program has deleted, moved, replaced or rolled back one of
// its files. The node would otherwise count on shards that are lost. The other files can still be read.
func (l *Log) CheckFiles() {
	file := func(n uint64) *logFile {
		l.mu.RLock()
		defer l.mu.RUnlock()
		return l.files[n]
	}
	for _, n := range l.Numbers() {
		path := logFiles.Name(l.dir, n)
		// removeFile may have come in between. It forgets a file before it deletes it.
		if f := file(n); f != nil && (f.Detached() || l.rolledBack(f)) && file(n) == f {
			l.fail(fmt.Errorf("%s was deleted, moved or replaced while in use", path))
			return
		}
	}
}

// noteRecent remembers the offset of a durable record for the next check. The Log's mutex is held.
func (f *logFile) noteRecent(off int64) {
	f.recent = append(f.recent[:min(len(f.recent), maxRecent-1)], off)
}

// rolledBack reports whether an older copy was written over f. Such a copy has zeros in place of
// recent records, or lacks the size of the sealed file. Other damage is left to the scrub.
func (l *Log) rolledBack(f *logFile) bool {
	l.mending.Lock() // a new footer changes the size
	defer l.mending.Unlock()
	l.mu.Lock()
	recent, sealed, want := f.recent, f.list != nil && f.list.mem == nil, f.bytes
	if f.recent = nil; f.list == nil && len(recent) > 0 {
		f.noteRecent(recent[len(recent)-1])
	}
	l.mu.Unlock()
	if size, err := f.Size(); sealed && err == nil && size != want {
		return true
	}
	return slices.ContainsFunc(recent, func(off int64) bool {
		var start [sector]byte
		err := readFull(f, start[:], off)
		return errors.Is(err, redoubt.ErrCorrupt) || err == nil && start == [sector]byte{}
	})
}
