package repair

import (
	"context"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/target/index"
	"github.com/redoubt-dr/redoubt/target/shards"
)

// copyLoop stores this node's share of the copies that segments lack because they were written
// while the site had too few nodes. cluster/catalog/small.go describes the protocol.
func (r *Repairer) copyLoop() {
	var notBefore time.Time
	for range uptime.Aligned(r.ctx, r.o.Tick) {
		if r.o.Log.Err() != nil || time.Now().Before(notBefore) {
			continue
		}
		searched, err := r.copyPass()
		pause := sweepShare * searched
		if err != nil && r.ctx.Err() == nil {
			r.o.Logger.Warn("cannot copy some segments to this node to make them redundant; will retry", "err", err, "hint", redoubt.Hint(err))
			pause = max(pause, sweepTicks*r.o.Tick)
		}
		notBefore = time.Now().Add(min(pause, longestCopyPause))
	}
}

// longestCopyPause bounds the wait between two passes, which grows with the length of the history.
const longestCopyPause = time.Minute

// copyPass goes through the history once. It returns the time spent searching the catalog, and the
// last error: a segment that cannot be copied does not hold up the others.
func (r *Repairer) copyPass() (searched time.Duration, last error) {
	var at catalog.CopyCursor
	for r.ctx.Err() == nil && r.o.Log.Err() == nil {
		begin := time.Now()
		in, next, more := r.o.Catalog.CopiesTo(r.o.Self, at, moveBatch, r.o.Shards.Storing)
		if !more {
			break
		}
		searched, at = searched+time.Since(begin), next
		stored, err := r.fetchAll(in, r.storeCopy)
		if err != nil {
			last = err
		}
		if len(stored) == 0 {
			continue
		}
		ctx, cancel := context.WithTimeout(r.ctx, tellTimeout)
		_, err = r.o.Cluster.Propose(ctx, catalog.AddCopies{Node: r.o.Self, Shards: stored})
		cancel()
		if err != nil {
			return searched, err
		}
	}
	return searched, last
}

// storeCopy stores a shard as if the manifest already named it. A shard that an interrupted pass
// has left is stored again, which costs only the read.
func (r *Repairer) storeCopy(in *catalog.Incoming) error {
	sr, sg := index.Series{Group: in.Group, UUID: in.UUID, Epoch: in.Epoch}, in.Segment
	sg.M, sg.Nodes = sg.M+1, append(slices.Clone(sg.Nodes), r.o.Self)
	if err := r.rebuildShard(r.ctx, sr, &sg, int(in.Shard)); err != nil {
		return &redoubt.Error{Op: "copy segment", Object: shards.SegmentName(sr, sg.Ordinal), Err: err}
	}
	return nil
}
