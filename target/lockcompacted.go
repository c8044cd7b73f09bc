package target

import (
	"context"
	"fmt"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/ship"
	"github.com/redoubt-dr/redoubt/target/index"
	"github.com/redoubt-dr/redoubt/target/shards"
	"github.com/redoubt-dr/redoubt/target/thin"
	"github.com/redoubt-dr/redoubt/target/view"
	"github.com/redoubt-dr/redoubt/timeline"
)

// compactionCheck checks that the points of a locked group can do without a segment or pack that
// compaction has replaced. It reads them as a failover would, and uses nothing that the job decided.
type compactionCheck struct {
	*lockGuard
	group *catalog.Group
	past  timeline.Timeline
	open  map[redoubt.Position]*view.View
}

// checkCompacted looks up every write of a replaced head.
func (lg *lockGuard) checkCompacted(ctx context.Context, g *catalog.Group, head *ship.Delta) error {
	c := compactionCheck{lockGuard: lg, group: g, open: map[redoubt.Position]*view.View{}}
	if c.past, _ = lg.catalog.Timeline(g.ID); c.past.Committed.Epoch != g.Epoch {
		return errUnproven
	}
	// A catalog from a backup has forgotten packs whose segments are gone.
	newest, _ := g.Lineage.WriteAt(redoubt.Position{Epoch: head.Epoch, LSN: head.Last}, head.Last)
	if _, last := lg.catalog.Compacted(g.ID, newest.Epoch); last < head.Last {
		return errUnproven
	}
	defer func() {
		for _, v := range c.open {
			_ = v.Close() // It cannot fail.
		}
	}()
	for i := range head.Entries {
		e := &head.Entries[i]
		if e.Extent.Len == 0 || !e.Kind.Zeroes() && !e.HasData() {
			continue
		}
		if err := c.seenFrom(ctx, redoubt.Position{Epoch: head.Epoch, LSN: e.LSN}, e, e.Extent); err != nil {
			return err
		}
	}
	return nil
}

// seenFrom checks that the first points from a position on see the part x of a write, or something
// newer. Later points see the same, unless its pack says that it is overwritten; then those are checked too.
func (c *compactionCheck) seenFrom(ctx context.Context, from redoubt.Position, e *ship.Entry, x redoubt.Extent) (err error) {
	for _, p := range thin.FirstPoints(&c.past, from) {
		v := c.open[p]
		if v == nil {
			if v, err = c.views.Open(ctx, c.group, p, func() {}); err != nil {
				return err
			}
			c.open[p] = v
		}
		pieces, err := v.Lookup(ctx, e.Disk, x)
		for i := 0; err == nil && i < len(pieces); i++ {
			err = c.piece(ctx, &pieces[i], e, p)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// piece checks what the point p has in a range of the write e.
func (c *compactionCheck) piece(ctx context.Context, q *index.Piece, e *ship.Entry, p redoubt.Position) error {
	if inSegment := q.Kind != index.Hole && q.Written == 0; inSegment {
		return nil
	} else if q.Written > e.LSN {
		return c.readable(ctx, q.Ref.Ordinal)
	}
	uncut := q.Kind == index.Data && q.Ref.Len == e.DataLen
	sameContent := (q.Kind == index.Data) == e.HasData() && (!uncut || q.Ref.CRC == e.CRC)
	switch {
	case q.Written == e.LSN && !sameContent && e.Kind == redoubt.KindCopy:
		return errUnproven // The host reads a copied range again if it has to send it twice.
	case q.Written < e.LSN || !sameContent:
		return fmt.Errorf("%w (recovery point %s, LSN %d)", errStillNeeded, p, e.LSN)
	}
	if err := c.readable(ctx, q.Ref.Ordinal); err != nil || q.Until.LSN == 0 {
		return err
	}
	return c.seenFrom(ctx, q.Until, e, q.Extent)
}

// maxReadable bounds the packs that a lockGuard remembers as read.
const maxReadable = 1 << 12

// readable reads a pack, and checks its data against its head, unless that was done lately.
func (c *compactionCheck) readable(ctx context.Context, ordinal uint64) error {
	sr := shards.SeriesOf(c.group, c.group.PackEpoch())
	sg, err := c.shards.Segment(sr, ordinal)
	if err != nil || sg.Gone() {
		return errUnproven
	}
	id := shards.ID(sr, &sg, 0)
	c.mu.Lock()
	known := c.read[id]
	c.mu.Unlock()
	if known {
		return nil
	}
	if err := c.repair.Pace().Wait(ctx, int64(sg.ShardSize)); err != nil {
		return err
	}
	d, err := c.repair.Delta(ctx, sr, &sg)
	if err == nil {
		err = d.VerifyAll()
	}
	if err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.read) == maxReadable {
		clear(c.read)
	}
	c.read[id] = true
	return nil
}
