package history

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/target/index"
	"github.com/redoubt-dr/redoubt/target/shards"
)

// Cluster is what the history asks of the node's membership in the cluster.
type Cluster interface {
	// Barrier returns when this node's catalog has everything that was committed
	// before the call.
	Barrier(ctx context.Context) error
}

// Options of a History. All but Uptime are required.
type Options struct {
	Catalog *catalog.Catalog
	Cluster Cluster
	Shards  *shards.Site // for heads
	Index   *index.Index
	Now     func() time.Time
	// Uptime, if set, is a clock that cannot be set: Now counts for retention only as
	// far as it agrees.
	Uptime func() time.Duration
}

// History answers for the groups' pasts by what this node knows. Methods may be
// called concurrently.
type History struct {
	o     Options
	pacer *pacer // nil without Uptime

	askHost atomic.Pointer[AskHost]
}

// New returns the History of a node.
func New(o Options) *History {
	h := &History{o: o}
	if o.Uptime != nil {
		h.pacer = newPacer(o.Now, o.Uptime)
	}
	return h
}

// Group returns the group from the node's catalog. ErrNotFound if there is none.
func (h *History) Group(id redoubt.GroupID) (catalog.Group, error) {
	g, ok := h.o.Catalog.Group(id)
	if !ok {
		return catalog.Group{}, &redoubt.Error{Op: "find group", Object: string(id), Err: redoubt.ErrNotFound, Hint: "run redoubt group list to see the groups"}
	}
	return g, nil
}

// CurrentGroup is Group with all changes that were committed before the call.
func (h *History) CurrentGroup(ctx context.Context, id redoubt.GroupID) (catalog.Group, error) {
	if err := h.o.Cluster.Barrier(ctx); err != nil {
		return catalog.Group{}, err
	}
	return h.Group(id)
}

// Clock is the time that retention reckons with: that of the newest
// committed write, or of this node's clock if that is behind. So a clock that
// runs ahead, here or at the source, makes nothing older than it is, and while
// nothing is written nothing is dropped. This node's clock counts as far as it does
// not go faster than time, but for an hour a day, or until its time is confirmed. Unix
// nanoseconds.
func (h *History) Clock(g *catalog.Group) int64 {
	now := h.o.Now().UnixNano()
	if h.pacer != nil {
		now = h.pacer.read(h.o.Catalog.Retention(g.ID).Clock)
	}
	return min(now, g.CommittedTime)
}

// ClockNow is what Clock returns if this node's clock is right. Of a group that is not
// protected nothing is written any more, and time goes on all the same.
func (h *History) ClockNow(g *catalog.Group) int64 {
	now := h.o.Now().UnixNano()
	if g.State == catalog.StateUnprotected {
		return now
	}
	return min(now, g.CommittedTime)
}
