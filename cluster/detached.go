package cluster

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

const checkFolderEvery = 10 * time.Second

// watchFolder ends the node if its folder or its Raft log is gone or was replaced. It would
// otherwise acknowledge entries that a restart loses.
func (n *Node) watchFolder() {
	log := walFiles{dir: filepath.Join(n.o.Dir, walDir)}
	log.look()
	for range uptime.Aligned(n.ctx, checkFolderEvery) {
		if lock := n.store.lock; log.look() || vfs.Detached(lock, lock.Name()) {
			n.fatal(fail("use directory", n.o.Dir, fmt.Errorf("its files were deleted, moved or replaced while in use: %w", redoubt.ErrFailed),
				"put the original files back and start redoubtd; if they are lost, replace this node with redoubt node replace"))
			return
		}
	}
}

// walFiles remembers the files of raft-wal, which does not reveal its open ones. The library deletes
// old files, but never uses a name twice, and always keeps its database and one segment.
type walFiles struct {
	dir   string
	known map[string]fs.FileInfo
	short bool // too few files at the last look, which may have come while a segment was exchanged
}

// look reports whether another program has replaced a file since the last look, or deleted the log.
func (w *walFiles) look() (damaged bool) {
	entries, err := os.ReadDir(w.dir)
	if err != nil {
		return errors.Is(err, fs.ErrNotExist)
	}
	// The node itself deletes the reserve when the disk is full, and creates it again later.
	entries = slices.DeleteFunc(entries, func(e fs.DirEntry) bool { return e.Name() == reserveFile })
	before, short := w.known, len(entries) < 2
	damaged, w.short, w.known = short && w.short, short, map[string]fs.FileInfo{}
	for _, e := range entries {
		if info, err := e.Info(); err == nil {
			old := before[e.Name()]
			damaged, w.known[e.Name()] = damaged || old != nil && !os.SameFile(old, info), info
		}
	}
	return damaged
}
