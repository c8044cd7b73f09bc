package repair

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/extents"
	"github.com/redoubt-dr/redoubt/target/index"
	"github.com/redoubt-dr/redoubt/target/segment"
	"github.com/redoubt-dr/redoubt/target/shards"
)

var (
	// errPartlyLost means that this node now has all that is left of a shard, but not all of it.
	errPartlyLost = fmt.Errorf("parts of the shard are intact in too few shards: %w", redoubt.ErrUnavailable)
	// errNothingLeft means that no part of a shard can be recovered from the nodes that answer.
	errNothingLeft = fmt.Errorf("too few shards are left: %w", redoubt.ErrUnavailable)
	errUnanswered  = fmt.Errorf("too few shards can be read while a node does not answer: %w", redoubt.ErrUnavailable)
)

// restore rebuilds shard want from the good parts of all shards, including its own, and stores it
// under the number as. It never replaces a record that has anything which the new one lacks.
func (r *Repairer) restore(ctx context.Context, sr index.Series, sg *catalog.Segment, want, as int) error {
	id, all := shards.ID(sr, sg, as), []redoubt.Extent{{Len: uint64(sg.ShardSize)}}
	gaps, certain := r.o.Shards.Unrecoverable(ctx, sr, sg, want)
	switch {
	case len(gaps) > 0 && !certain:
		return errUnanswered
	case slices.Equal(gaps, all):
		return errNothingLeft
	}
	present, err := r.o.Log.Gaps(id)
	if info, _ := r.o.Log.Info(id); errors.Is(err, redoubt.ErrNotFound) || segment.IsDamage(err) || info.K != sg.K {
		present = all
	} else if err != nil {
		return err
	}
	if len(gaps) > 0 && slices.Equal(gaps, present) {
		if _, err := r.o.Log.ReadHead(id); !segment.IsDamage(err) {
			return errPartlyLost
		}
	}
	if _, err := r.o.Shards.Head(ctx, sr, sg); err != nil { // before it takes a share of the rate
		return err
	}
	if err := r.pace.Wait(ctx, int64(sg.ShardSize)); err != nil {
		return err
	}
	reading, cancel := context.WithTimeout(ctx, helpTimeout)
	defer cancel()
	sh, err := r.o.Shards.Restore(reading, sr, sg, want)
	if err != nil {
		return err
	}
	if !contains(gaps, sh.Gaps) || !contains(present, sh.Gaps) {
		return errUnanswered
	}
	sh.ID = id
	if err := r.put(ctx, sh); err != nil {
		return err
	}
	if len(sh.Gaps) > 0 {
		return errPartlyLost
	}
	r.repaired.Add(1)
	r.repairedBytes.Add(uint64(sg.ShardSize))
	return nil
}

// contains reports whether the sorted and joined ranges of outer cover those of inner.
func contains(outer, inner []redoubt.Extent) bool {
	return slices.Equal(outer, extents.Union(slices.Concat(outer, inner)))
}

// repairShard rebuilds a shard from k whole ones or, if there are too few, from the good parts of all.
func (r *Repairer) repairShard(ctx context.Context, sr index.Series, sg *catalog.Segment, want int) error {
	if !sg.Lost() {
		if err := r.rebuildShard(ctx, sr, sg, want); !errors.Is(err, redoubt.ErrUnavailable) {
			return err
		}
	}
	return r.restore(ctx, sr, sg, want, want)
}
