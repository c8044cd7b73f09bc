package repair

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/target/index"
	"github.com/redoubt-dr/redoubt/target/shards"
)

// takeOverLost copies what is left of lost segments from the node that this one replaces on a site of
// two. That node cannot leave until all are here; see cluster/catalog/handover.go.
func (m *mover) takeOverLost() {
	r := m.r
	old := r.o.Catalog.Predecessor(r.o.Self)
	if old == "" || time.Now().Before(m.nextLost) {
		return
	}
	for in := range slices.Chunk(r.o.Catalog.LostToHandOver(old, r.o.Self), moveBatch) {
		stored, err := r.fetchAll(in, r.copyLost)
		if len(stored) > 0 {
			ctx, cancel := context.WithTimeout(r.ctx, tellTimeout)
			if _, refused := r.o.Cluster.Propose(ctx, catalog.HandOverLost{Node: r.o.Self, Shards: stored}); refused != nil {
				err = refused
			}
			cancel()
		}
		if err != nil && r.ctx.Err() == nil {
			r.o.Logger.Warn("cannot take over a lost segment, so the old node stays; will retry", "node", old, "err", err, "hint", redoubt.Hint(err))
		}
	}
	m.nextLost = time.Now().Add(sweepTicks * r.o.Tick)
}

func (r *Repairer) copyLost(in *catalog.Incoming) error {
	sr, sg := index.Series{Group: in.Group, UUID: in.UUID, Epoch: in.Epoch}, &in.Segment
	if i := slices.Index(sg.Nodes, r.o.Self); i >= 0 {
		if has, err := r.has(sr, sg, i); err != nil {
			return err
		} else if has {
			return fmt.Errorf("this node has a copy of segment %s that the catalog does not list yet: %w", shards.SegmentName(sr, sg.Ordinal), redoubt.ErrState)
		}
	}
	// HandOverLost makes this node the home of shard 0. All shards of such a segment are copies.
	return r.takeRemains(sr, sg, int(in.Shard), 0)
}

// takeRemains stores all that is left of shard want of a lost segment under the number as. That may
// be only the head, or nothing. If it returns nil, the shard's present node is no longer needed for it.
func (r *Repairer) takeRemains(sr index.Series, sg *catalog.Segment, want, as int) error {
	err := r.restore(r.ctx, sr, sg, want, as)
	if errors.Is(err, errNothingLeft) {
		err = r.o.Shards.CopySalvagedHead(r.ctx, sr, sg)
	}
	if err != nil && !errors.Is(err, errPartlyLost) && !shards.NothingToMove(sg, err) {
		return err
	}
	return nil
}
