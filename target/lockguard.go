package target

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/ship"
	"github.com/redoubt-dr/redoubt/target/repair"
	"github.com/redoubt-dr/redoubt/target/segment"
	"github.com/redoubt-dr/redoubt/target/shards"
	"github.com/redoubt-dr/redoubt/target/thin"
	"github.com/redoubt-dr/redoubt/target/view"
)

// lockGuard decides whether this node may free a shard that the catalog no longer needs here.
// Garbage collection, the scrub and the mover all ask it. For a group with a retention lock, the
// node does not rely on the catalog, because a hostile leader can put anything into it:
//
//	The catalog says            The node frees the shard if
//	it was pruned               the replacement has every write that a retained point shows
//	it was compacted            each retained point still shows its writes, or newer ones
//	it has moved                its new node returns the same bytes, and this node is not leaving
//	it was never committed      its writes are older than the lock's period
//	the points or lock are gone the lock has ended by this node's own record (lockMemory)
//
// A shard that is kept is judged again whenever its caller next looks at it.
type lockGuard struct {
	*localNode
	memory *lockMemory
	log    *segment.Log
	shards *shards.Site
	repair *repair.Repairer
	thin   *thin.Thinner
	views  *view.Reader
	report func(redoubt.GroupID, error) // see Options.OnLockViolation

	mu       sync.Mutex
	reported map[redoubt.GroupID]time.Time
	damaged  map[redoubt.GroupID]droppedWrite
	read     map[segment.ID]bool // packs that were found readable
}

// droppedWrite is the last errStillNeeded of a group, and the shard that has the write.
type droppedWrite struct {
	shard segment.ID
	err   error
}

var (
	errStillNeeded = errors.New("the catalog has dropped writes that retained recovery points need, so this node keeps them")
	errUnproven    = errors.New("it is not proven that the shard can go")
)

// guardFunc makes a function a gc.Guard.
type guardFunc func(context.Context, segment.ID) bool

// Keeps calls f.
func (f guardFunc) Keeps(ctx context.Context, id segment.ID) bool { return f(ctx, id) }

// keeps reports whether the shard must stay.
func (lg *lockGuard) keeps(ctx context.Context, id segment.ID) bool {
	if err := lg.memory.contradicts(id); err != nil {
		lg.violated(id.Group, err)
		return true
	}
	l, locked := lg.catalog.Lock(id.Group)
	if !locked {
		return false
	}
	g, _ := lg.catalog.Group(id.Group)
	if historyDeleted(&g, id) {
		return false
	}
	err := lg.check(ctx, &g, l.Period, id)
	switch {
	case errors.Is(err, errStillNeeded):
		lg.mu.Lock()
		lg.damaged[g.ID] = droppedWrite{id, err}
		lg.mu.Unlock()
		lg.violated(g.ID, err)
	case err != nil && !errors.Is(err, errUnproven) && ctx.Err() == nil:
		lg.complaints.Warn(lg.logger, lg.now(), "keep "+string(g.ID), "cannot check whether a shard of a locked group can be deleted; keeping it for now", "shard", id.String(), "err", err)
	}
	return err != nil
}

// historyDeleted reports whether all recovery points of the shard's history were deleted.
func historyDeleted(g *catalog.Group, id segment.ID) bool {
	return g.UUID != id.UUID || catalog.HistoryEpoch(id.Epoch) < g.Lineage[0].Epoch
}

// check returns nil if the group's recovery points can do without the shard.
func (lg *lockGuard) check(ctx context.Context, g *catalog.Group, period time.Duration, id segment.ID) error {
	b, err := lg.log.ReadHead(id)
	if errors.Is(err, redoubt.ErrNotFound) || errors.Is(err, redoubt.ErrCorrupt) {
		return nil // there is nothing to keep
	} else if err != nil {
		return err
	}
	head, err := ship.ParseStoredHead(b)
	if err != nil {
		return nil // this was never a shard of a delta
	}
	sg, err := lg.shards.Segment(shards.SeriesOf(g, id.Epoch), id.Ordinal)
	compacted, _ := lg.catalog.Compacted(g.ID, id.Epoch)
	switch {
	case head.IsPack() && (err != nil || sg.Gone() || sg.CRC != id.CRC), id.Ordinal < compacted:
		return lg.checkCompacted(ctx, g, head)
	case err != nil || !lg.mayBeCommitted(g, &sg, head):
		if lg.now().Sub(time.Unix(0, head.LastTime)) < period {
			return errUnproven // a catalog from a backup has forgotten segments that were committed
		}
		return nil
	case !sg.Gone() && sg.CRC == id.CRC:
		return lg.checkMoved(ctx, g, &sg, id)
	}
	return lg.checkPruned(ctx, g, &sg, head)
}

// mayBeCommitted reports whether a shard's head has the LSNs of the segment with its ordinal.
func (lg *lockGuard) mayBeCommitted(g *catalog.Group, sg *catalog.Segment, head *ship.Delta) bool {
	if !sg.Gone() {
		return sg.First == head.First && sg.Last == head.Last
	}
	// The catalog joins neighbours that are gone, and the first of them then has the LSNs of all.
	first, ok := lg.catalog.FindSegment(g.ID, sg.Epoch, head.First)
	return !ok || lg.catalog.FirstLeft(g.ID, g.UUID, sg.Epoch, first.Ordinal, sg.Ordinal) == sg.Ordinal
}

// checkMoved compares this node's copy of a shard with the one that the manifest names.
func (lg *lockGuard) checkMoved(ctx context.Context, g *catalog.Group, sg *catalog.Segment, id segment.ID) error {
	// A node that leaves needs no space, and its successor may belong to an intruder.
	if me, _ := lg.catalog.Node(lg.self); me.State != catalog.NodeActive || int(id.Shard) >= len(sg.Nodes) || sg.Nodes[id.Shard] == lg.self {
		return errUnproven
	}
	theirs, err := lg.shards.ReadForRepair(ctx, shards.SeriesOf(g, id.Epoch), sg, int(id.Shard))
	if err != nil {
		return err
	}
	mine, err := lg.log.ReadRange(id, 0, sg.ShardSize)
	if err == nil && !bytes.Equal(mine, theirs) {
		err = fmt.Errorf("node %s has other content for the shard: %w", sg.Nodes[id.Shard], redoubt.ErrCorrupt)
	}
	return err
}

// checkPruned checks that what is left of a segment has all entries of its former head that are needed.
func (lg *lockGuard) checkPruned(ctx context.Context, g *catalog.Group, sg *catalog.Segment, head *ship.Delta) error {
	needed, err := lg.thin.Needed(ctx, g, sg, head)
	if err != nil || len(needed) == 0 {
		return err
	}
	sr := shards.SeriesOf(g, sg.Epoch)
	// An entry's time and its place in the delta may differ if the host sent the writes twice.
	content := func(e *ship.Entry) ship.Entry {
		return ship.Entry{LSN: e.LSN, Kind: e.Kind, Disk: e.Disk, Extent: e.Extent, CRC: e.CRC}
	}
	left := map[ship.Entry]bool{}
	if !sg.Gone() {
		if err := lg.repair.Pace().Wait(ctx, int64(sg.Size)); err != nil {
			return err
		}
		d, err := lg.repair.Delta(ctx, sr, sg)
		if err != nil {
			return err
		}
		if err := d.Each(func(e *ship.Entry, _ []byte) error { left[content(e)] = true; return nil }); err != nil {
			return err
		}
	}
	for i := range needed {
		if !left[content(&needed[i])] {
			return fmt.Errorf("%w (segment %s, LSN %d)", errStillNeeded, shards.SegmentName(sr, sg.Ordinal), needed[i].LSN)
		}
	}
	return nil
}

// violated reports that the catalog contradicts a lock, at most once an hour for each group.
func (lg *lockGuard) violated(id redoubt.GroupID, cause error) {
	lg.mu.Lock()
	last, known := lg.reported[id]
	due := !known || time.Since(last) > time.Hour
	if due {
		lg.reported[id] = time.Now()
	}
	lg.mu.Unlock()
	if !due {
		return
	}
	err := &redoubt.Error{Op: "free the data of the locked group", Object: string(id), Err: cause,
		Hint: "unless the catalog was restored from a backup, a node may be compromised: copy the nodes' data directories, and check redoubt events"}
	lg.logger.Error("the catalog contradicts a retention lock", "group", id, "err", cause, "hint", err.Hint)
	lg.report(id, err)
}

// DroppedWrites returns an error if this node has found, since it started, that the catalog has
// dropped writes which retained points of a locked group need.
func (s *Store) DroppedWrites(id redoubt.GroupID) error {
	s.locks.mu.Lock()
	d := s.locks.damaged[id]
	s.locks.mu.Unlock()
	if d.err == nil {
		return nil
	}
	// Deleting the points ends the problem, unless the deletion itself broke the lock.
	if g, _ := s.locks.catalog.Group(id); historyDeleted(&g, d.shard) && s.locks.memory.contradicts(d.shard) == nil {
		return nil
	}
	return d.err
}
