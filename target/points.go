package target

import (
	"context"
	"fmt"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/target/history"
)

// hideReread hides the points that would show later writes because the delta has blocks that were
// copied a second time. It runs before the delta is committed, so such a point is never offered.
func (s *Store) hideReread(ctx context.Context, it *item) error {
	first, whole, err := it.d.Reread()
	if first == nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, commitTimeout)
	defer cancel()
	_, err = s.node.Propose(ctx, catalog.HidePoints{Group: it.st.group, Epoch: it.d.Epoch, OwnerTerm: it.st.term,
		After: first.LSN - 1, Whole: whole, Since: history.TimeIn(&it.seg, it.d, first.Time), Now: s.o.Now().UnixNano()})
	return err
}

// finishUpgrade does what has to wait until all nodes run this version. It runs until the store
// is closed, because a node of an older version may have production until then.
func (s *Store) finishUpgrade() {
	tick := time.NewTicker(s.o.Tick)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-s.ctx.Done():
			return
		}
		if !s.node.IsLeader() {
			continue
		}
		ctx, cancel := context.WithTimeout(s.ctx, commitTimeout)
		if err := s.node.RecordUpgrade(ctx); err != nil {
			s.o.Logger.Debug("not all nodes are known to run this version", "err", err)
		}
		for _, g := range s.catalog.Groups() {
			if err := s.RevealProduction(ctx, &g); err != nil {
				s.complaints.Warn(s.o.Logger, time.Now(), "reveal "+string(g.ID), "production's writes are not offered as recovery points yet", "group", g.ID, "err", err, "hint", redoubt.Hint(err))
			}
		}
		cancel()
	}
}

// RevealProduction makes the writes of the group's production at the secondary recovery points, if
// an older version has hidden them.
func (s *Store) RevealProduction(ctx context.Context, g *catalog.Group) error {
	if !s.catalog.ProductionHidden(g) {
		return nil
	}
	_, err := s.node.Propose(ctx, catalog.RevealEpoch{Group: g.ID, Epoch: g.Epoch})
	return err
}

// NoNewPoints returns an error if the group's last committed write is not a recovery point, although
// neither a copy nor a gap accounts for that. A failover would then lose writes that are stored.
func (s *Store) NoNewPoints(id redoubt.GroupID) error {
	g, ok := s.catalog.Group(id)
	if !ok || awaitsCopy(&g) {
		return nil
	}
	past, _ := s.catalog.Timeline(id)
	_, inGap := catalog.GapAt(past.Gaps, g.Written(past.Committed))
	if inGap || past.Committed.Epoch != g.Epoch || past.Check(past.Committed) == nil {
		return nil
	}
	hint := "redoubt resync " + string(id) + " compares the disks and begins new points"
	if g.Writer != catalog.SourceWriter(g.Source) {
		hint = "upgrade all nodes of the secondary, and start or remove those that are away; the points then appear"
	}
	return &redoubt.Error{Op: "offer recovery points of group", Object: string(id), Hint: hint,
		Err: fmt.Errorf("writes are stored up to %s, but a failover would open an older point: %w", g.Committed, redoubt.ErrState)}
}

// awaitsCopy reports whether the group's state says that there are no new points until the source
// has copied or compared its disks.
func awaitsCopy(g *catalog.Group) bool {
	if g.Writer != catalog.SourceWriter(g.Source) {
		return false
	}
	protected := g.State == catalog.StateProtected || g.Prior == catalog.StateProtected
	return !protected || g.Baseline == 0 || g.Committed.LSN < g.Baseline
}
