package target

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/complaint"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/target/history"
)

// localNode is this node's access to the replicated state, with its clock and its log. The parts
// of a Store share it, and cannot reach each other through it.
type localNode struct {
	self       redoubt.NodeID
	node       *cluster.Node
	catalog    *catalog.Catalog
	history    *history.History
	now        func() time.Time
	logger     *slog.Logger
	complaints complaint.Causes // limits warnings that a host can cause at any rate
}

// group returns a group from this node's copy of the catalog, which may be behind.
func (n *localNode) group(id redoubt.GroupID) (catalog.Group, error) { return n.history.Group(id) }

// propose commits a command whose result is not needed.
func (n *localNode) propose(ctx context.Context, cmd catalog.Command) error {
	_, err := n.node.Propose(ctx, cmd)
	return err
}

// update commits a command, stores the group that it returns in g, and reports whether there was one.
func (n *localNode) update(ctx context.Context, g *catalog.Group, cmd catalog.Command) (bool, error) {
	v, err := n.node.Propose(ctx, cmd)
	changed, ok := v.(catalog.Group)
	if err != nil || !ok {
		return false, err
	}
	*g = changed
	return true, nil
}

// tasks are the goroutines of a Store. Close waits for them.
type tasks struct {
	sync.WaitGroup
	ctx    context.Context // cancelled by Close
	cancel context.CancelFunc

	mu      sync.Mutex
	closing bool
}

// goIfOpen is Go for callers that may race with Close. It reports whether it started fn.
func (t *tasks) goIfOpen(fn func()) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.closing {
		t.Go(fn)
	}
	return !t.closing
}

// beginClose makes goIfOpen fail, and reports whether this is its first call.
func (t *tasks) beginClose() (first bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	first, t.closing = !t.closing, true
	return first
}

// every starts a task that calls fn at each aligned tick.
func (t *tasks) every(interval time.Duration, fn func(context.Context)) {
	t.Go(func() {
		for range uptime.Aligned(t.ctx, interval) {
			fn(t.ctx)
		}
	})
}
