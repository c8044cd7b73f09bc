package view

import (
	"context"
	"errors"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/extents"
	"github.com/redoubt-dr/redoubt/internal/base/secret"
	"github.com/redoubt-dr/redoubt/ship"
	"github.com/redoubt-dr/redoubt/target/index"
	"github.com/redoubt-dr/redoubt/target/shards"
)

// A range of a point is lost if its write lies in a lost range of a segment (shards.Loss), or if it
// may be in a segment whose head is gone. The methods in this file read heads, but fetch no data.

// Lost reports whether any of a range is lost.
func (v *View) Lost(d redoubt.DiskID, e redoubt.Extent) (bool, error) {
	piece, err := v.FindLost(d, e)
	return piece != nil, err
}

// FindLost returns the first lost piece of a range, or nil.
func (v *View) FindLost(d redoubt.DiskID, e redoubt.Extent) (first *index.Piece, err error) {
	return v.firstLost(v.ctx, d, e)
}

func (v *View) firstLost(ctx context.Context, d redoubt.DiskID, e redoubt.Extent) (first *index.Piece, err error) {
	err = v.eachUnreadable(ctx, d, e, shards.Listed, func(q *index.Piece) bool {
		first = q
		return false
	})
	return first, err
}

// LostIn returns the lost parts of a range, sorted and joined. A node that is only down counts as
// having the shards that the catalog lists.
func (v *View) LostIn(ctx context.Context, d redoubt.DiskID, e redoubt.Extent) ([]redoubt.Extent, error) {
	return v.unreadable(ctx, d, e, shards.Listed)
}

// UnreadableIn is like LostIn, but has the shards of the range read in full instead of trusting the catalog.
func (v *View) UnreadableIn(ctx context.Context, d redoubt.DiskID, e redoubt.Extent) ([]redoubt.Extent, error) {
	return v.unreadable(ctx, d, e, shards.Verified)
}

func (v *View) unreadable(ctx context.Context, d redoubt.DiskID, e redoubt.Extent, evidence shards.Evidence) (out []redoubt.Extent, err error) {
	err = v.eachUnreadable(ctx, d, e, evidence, func(q *index.Piece) bool {
		out = append(out, q.Extent)
		return true
	})
	return extents.Union(out), err
}

// eachUnreadable calls yield for the unreadable pieces of a range, in order, until it returns false.
// It skips holes, and each step has the time limit of a read.
func (v *View) eachUnreadable(ctx context.Context, d redoubt.DiskID, e redoubt.Extent, evidence shards.Evidence, yield func(*index.Piece) bool) error {
	for from := e.Off; from < e.End(); {
		var found []index.Piece
		err := v.read(d, e, func(step context.Context, _ redoubt.Disk) (err error) {
			if err := ctx.Err(); err != nil {
				return err
			}
			step, cancel := context.WithCancel(step)
			defer cancel()
			defer context.AfterFunc(ctx, cancel)()
			if e.End()-from > findWindow {
				data, ok, err := v.nextData(step, d, from, e.End(), sampleBytes)
				if from = e.End(); err != nil || !ok {
					return err
				}
				from = data.Off
			}
			window := redoubt.Extent{Off: from, Len: min(findWindow, e.End()-from)}
			from = window.End()
			return v.retry(step, func() error {
				found, err = v.unreadablePieces(step, d, window, evidence)
				return err
			})
		})
		if err != nil {
			return err
		}
		for i := range found {
			if !yield(&found[i]) {
				return nil
			}
		}
	}
	return nil
}

func (v *View) unreadablePieces(ctx context.Context, d redoubt.DiskID, e redoubt.Extent, evidence shards.Evidence) (out []index.Piece, _ error) {
	pieces, err := v.lookup(ctx, d, e, func(sr index.Series, ordinal uint64, err error) bool {
		sg, _ := v.r.o.Shards.Segment(sr, ordinal)
		return headLost(&sg, evidence, err)
	})
	if err != nil {
		return nil, err
	}
	known := map[segmentKey]*damage{}
	for _, q := range pieces {
		if q.Kind != index.Data {
			continue
		}
		k := v.blockOf(&q).segmentKey
		if known[k] == nil {
			if known[k], err = v.r.damageOf(ctx, k, evidence); err != nil {
				return nil, err
			}
		}
		if known[k].hits(q.Ref.Block, q.Ref.BlockOff, q.Ref.Len) {
			out = append(out, q)
		}
	}
	return out, nil
}

// headUnreadable reports whether reading a head has failed for lack of good shards.
func headUnreadable(_ index.Series, _ uint64, err error) bool {
	for _, other := range []error{shards.ErrReplaced, redoubt.ErrNotFound, secret.ErrNoKey, context.Canceled, context.DeadlineExceeded} {
		if errors.Is(err, other) {
			return false
		}
	}
	return !redoubt.IsExhausted(err) && (errors.Is(err, redoubt.ErrUnavailable) || errors.Is(err, redoubt.ErrCorrupt))
}

// headLost reports whether a head that could not be read counts as lost. Each shard that the catalog
// lists has a copy, even if its node is down.
func headLost(sg *catalog.Segment, evidence shards.Evidence, err error) bool {
	return headUnreadable(index.Series{}, 0, err) && (evidence != shards.Listed || sg.Lost() && sg.Stored == 0)
}

// damage is what cannot be read of one segment.
type damage struct {
	shards.Loss
	head *ship.Delta // nil if it is unreadable, or if nothing is lost
}

// hits reports whether a write of the segment is unreadable.
func (dm *damage) hits(block, off, n uint32) bool {
	switch {
	case block == index.UnknownBlock:
		return true
	case len(dm.Ranges) == 0:
		return false
	}
	return dm.head == nil || int(block) >= len(dm.head.Blocks()) || dm.Hits(dm.head.Blocks()[block], off, n)
}

func (r *Reader) damageOf(ctx context.Context, k segmentKey, evidence shards.Evidence) (*damage, error) {
	sg, err := r.o.Shards.Segment(k.Series, k.ordinal)
	if err != nil {
		return nil, err
	}
	if sg.Gone() {
		return nil, &redoubt.Error{Op: "read", Object: shards.SegmentName(k.Series, k.ordinal), Err: shards.ErrReplaced}
	}
	dm := &damage{}
	if dm.Loss, err = r.o.Shards.LossBy(ctx, k.Series, &sg, evidence); err != nil || len(dm.Ranges) == 0 {
		return dm, err
	}
	// The data begins with the head, so that can be gone only if a range is.
	if dm.head, err = r.o.Shards.Head(ctx, k.Series, &sg); err != nil && !headLost(&sg, evidence, err) {
		return nil, err
	}
	return dm, nil
}
