package target

import (
	"context"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/crashpoint"
)

// commitTimeout bounds one proposal. A stream whose commit has no answer by
// then ends: the sender comes back and learns what was committed.
const commitTimeout = 30 * time.Second

// commitLoop commits the ready deltas of all streams, with one proposal at a time.
func (in *ingest) commitLoop() {
	for in.wake.Wait(in.tasks.ctx, nil) {
		for in.tasks.ctx.Err() == nil {
			batches, items := in.readyItems()
			if len(batches) == 0 {
				break
			}
			in.commit(batches, items)
		}
	}
}

// readyItems collects the prefix of each stream whose shards are durable.
func (in *ingest) readyItems() ([]catalog.SegmentBatch, [][]*item) {
	var batches []catalog.SegmentBatch
	var items [][]*item
	room := catalog.MaxBatch
	for _, st := range in.streams.all() {
		its := st.takeReady(room)
		if len(its) == 0 {
			continue
		}
		b := catalog.SegmentBatch{Group: st.group, Epoch: st.series.Epoch, OwnerTerm: st.term}
		for _, it := range its {
			b.Segments = append(b.Segments, it.seg)
		}
		room -= len(its)
		batches, items = append(batches, b), append(items, its)
	}
	return batches, items
}

// commit proposes the batches and passes the results to their streams.
func (in *ingest) commit(batches []catalog.SegmentBatch, items [][]*item) {
	ctx, cancel := context.WithTimeout(in.tasks.ctx, commitTimeout)
	defer cancel()
	v, err := in.node.Propose(ctx, catalog.CommitSegments{Batches: batches})
	results, _ := v.([]catalog.CommitResult)
	if err == nil {
		crashpoint.Here("target.delta.committed")
	}
	for i, its := range items {
		st := its[0].st
		err := err
		switch {
		case err != nil:
		case i >= len(results):
			err = &redoubt.Error{Op: "commit the segments of group", Object: string(st.group), Err: redoubt.ErrUnavailable, Hint: "the leader node did not confirm that it recorded this group's segments; replication reconnects automatically"}
		default:
			err = results[i].Err
		}
		st.committed(its, err)
	}
}
