package cluster

import (
	"os"
	"path/filepath"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

const (
	reserveFile = "reserve"
	// reserveSize is the next log file, the entry that overfills the present one, and its index.
	reserveSize = 2 * walSegment
)

// reserve is a file that keeps room for the Raft log. What frees a full disk, deleting points
// or adding a node, takes entries of the log first.
type reserve struct {
	dir string

	mu    sync.Mutex
	tried bool // since it was spent
}

// keep takes the room, unless that would be most of what is left. Where it cannot be
// taken (a file system that does not preallocate) the log works without it.
func (r *reserve) keep() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.tried {
		return
	}
	if free, _, err := vfs.Space(r.dir); err != nil || free < 2*reserveSize {
		return
	}
	f, err := os.OpenFile(filepath.Join(r.dir, reserveFile), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return
	}
	r.tried = !vfs.IsNoSpace(unix.Fallocate(int(f.Fd()), 0, 0, reserveSize))
	_ = f.Close() // nothing is written to it
}

// spend gives the room back to the file system, and reports whether there was any.
func (r *reserve) spend() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.tried = false
	return os.Remove(filepath.Join(r.dir, reserveFile)) == nil
}
