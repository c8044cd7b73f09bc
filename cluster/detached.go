package cluster

import (
	"fmt"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

const checkFolderEvery = 10 * time.Second

// watchFolder ends the node if its folder is gone or was replaced. It would otherwise acknowledge
// Raft entries that a restart loses.
func (n *Node) watchFolder() {
	for range uptime.Aligned(n.ctx, checkFolderEvery) {
		if lock := n.store.lock; vfs.Detached(lock, lock.Name()) {
			n.fatal(fail("use directory", n.o.Dir, fmt.Errorf("the directory or its lock file was deleted, moved or replaced while in use: %w", redoubt.ErrFailed),
				"put the original directory back and start redoubtd; if it is lost, replace this node with redoubt node replace"))
			return
		}
	}
}
