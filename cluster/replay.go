package cluster

// Raft applies nothing after a restart until a leader says how far the log is committed. A node that
// starts without a quorum would therefore know only its last snapshot, which may lack whole groups.
// So once the quorum counts as lost, the node applies the entries that it had applied before the
// restart (applied.go). When Raft delivers them later, fsm skips them.

import (
	"github.com/hashicorp/raft"

	"github.com/redoubt-dr/redoubt/internal/base/uptime"
)

// replayWithoutQuorum runs after a start, until a leader has reported a commit or the log has been replayed.
func (n *Node) replayWithoutQuorum() {
	for range uptime.Aligned(n.ctx, n.o.Timeouts.Ping) {
		if n.raft.CommitIndex() > 0 {
			return
		}
		if n.Quorum().Lost {
			if err := n.replay(); err != nil {
				n.o.Logger.Warn("cannot read the catalog from the Raft log while there is no quorum", "err", err)
			}
			return
		}
	}
}

func (n *Node) replay() error {
	n.fsm.mu.Lock()
	defer n.fsm.mu.Unlock()
	first, err := n.store.log.FirstIndex()
	for index := max(first, n.catalog.Index()+1); index <= n.appliedBefore && err == nil; index++ {
		e := new(raft.Log)
		if err = n.store.log.GetLog(index, e); err == nil {
			err = n.fsm.applyEarly(e)
		}
	}
	return err
}
