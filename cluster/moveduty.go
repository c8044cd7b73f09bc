package cluster

import (
	"context"

	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
)

// moveDuty plans new homes for the shards of nodes that leave, or that hold
// much more than others, while this node leads. The plan is in the catalog, so
// the next leader goes on with it.
func (n *Node) moveDuty() {
	for range uptime.Aligned(n.ctx, n.o.Timeouts.Ping) {
		if !n.IsLeader() {
			continue
		}
		plan := n.catalog.NextMoves(n.storing, n.o.LevelLeast)
		if plan == nil {
			continue
		}
		ctx, cancel := context.WithTimeout(n.ctx, n.o.Timeouts.Attempt)
		_, err := n.Propose(ctx, plan)
		cancel()
		if err != nil && n.ctx.Err() == nil {
			n.o.Logger.Warn("cannot plan shard moves; will retry", "plan", catalog.Name(plan), "error", err)
		}
	}
}
