package target

import (
	"bytes"
	"context"
	"fmt"
	"math/bits"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/ship"
	"github.com/redoubt-dr/redoubt/target/shards"
)

// packWriter is the thin.PackStore of a node.
type packWriter struct {
	*localNode
	*shardWriter
}

// CanStore implements thin.PackStore.
func (w packWriter) CanStore(g *catalog.Group) bool {
	k, m := w.catalog.Code(g.K, g.M)
	nodes, err := w.shards.Place(0, k, m)
	down := func(n redoubt.NodeID) bool { return !w.peers.Up(n) }
	return err == nil && !slices.ContainsFunc(nodes, down)
}

// Put implements thin.PackStore.
func (w packWriter) Put(ctx context.Context, g *catalog.Group, ordinal uint64, pack *ship.Delta) (catalog.Segment, error) {
	sr := shards.SeriesOf(g, g.PackEpoch())
	fail := func(err error) (catalog.Segment, error) {
		return catalog.Segment{}, &redoubt.Error{Op: "store compacted data of group", Object: string(g.ID), Err: err,
			Hint: "compaction continues when all nodes are up and have free space"}
	}
	if now, _ := w.catalog.Group(g.ID); now.Epoch != g.Epoch { // Its points may have been deleted.
		return fail(redoubt.ErrFenced)
	}
	k, m := w.catalog.Code(g.K, g.M)
	it := &item{d: pack, seg: newSegment(pack, ordinal, k, m)}
	it.seg.Epoch = sr.Epoch
	it.users.Store(1)
	defer it.release()
	all, own, err := w.shards.Split(pack.Encoded(), k, m)
	if it.own = own; err == nil {
		it.seg.Nodes, err = w.shards.PlacePack(ordinal, k, m)
	}
	if err != nil {
		return fail(err)
	}
	it.seg.Stored = w.putShards(ctx, sr, it, all)
	if n := bits.OnesCount64(it.seg.Stored); n < k+m {
		return fail(fmt.Errorf("only %d of %d shards were stored: %w", n, k+m, redoubt.ErrUnavailable))
	}
	var checks errgroup.Group
	for i := range all {
		checks.Go(func() error { return w.readBack(ctx, g, &it.seg, i, all[i]) })
	}
	if err := checks.Wait(); err != nil {
		return fail(err)
	}
	return it.seg, nil
}

func (w packWriter) readBack(ctx context.Context, g *catalog.Group, sg *catalog.Segment, shard int, want []byte) error {
	got, err := w.shards.ReadShard(ctx, shards.SeriesOf(g, sg.Epoch), sg, shard, 0, sg.ShardSize)
	if err == nil && !bytes.Equal(got, want) {
		err = fmt.Errorf("node %s returns other bytes than it was given: %w", sg.Nodes[shard], redoubt.ErrCorrupt)
	}
	return err
}
