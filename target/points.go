package target

import (
	"context"
	"fmt"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
)

// finishUpgrade records, on the leader, that all nodes run this version, and reveals the recovery points
// that an older version has hidden.
func (o *pointOpener) finishUpgrade(ctx context.Context) {
	if !o.node.IsLeader() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, commitTimeout)
	defer cancel()
	if err := o.node.RecordUpgrade(ctx); err != nil {
		o.logger.Debug("cannot confirm yet that all nodes run this version", "err", err)
	}
	for _, g := range o.catalog.Groups() {
		if err := o.RevealProduction(ctx, &g); err != nil {
			o.complaints.Warn(o.logger, time.Now(), "reveal "+string(g.ID), "writes to the production disks are not available as recovery points yet", "group", g.ID, "err", err, "hint", redoubt.Hint(err))
		}
	}
}

// RevealProduction makes the writes of the group's production at the secondary recovery points, if
// an older version has hidden them.
func (o *pointOpener) RevealProduction(ctx context.Context, g *catalog.Group) error {
	if !o.catalog.ProductionHidden(g) {
		return nil
	}
	return o.propose(ctx, catalog.RevealEpoch{Group: g.ID, Epoch: g.Epoch})
}

// NoNewPoints returns an error if the group's last committed write is not a recovery point, although
// neither a copy nor a gap accounts for that. A failover would then lose writes that are stored.
func (o *pointOpener) NoNewPoints(id redoubt.GroupID) error {
	g, ok := o.catalog.Group(id)
	if !ok || awaitsCopy(&g) {
		return nil
	}
	past, _ := o.catalog.Timeline(id)
	_, inGap := past.Hidden(g.Written(past.Committed))
	if inGap || past.Committed.Epoch != g.Epoch || past.Check(past.Committed) == nil {
		return nil
	}
	hint := "run redoubt resync " + string(id) + " to compare the disks and get new recovery points"
	if g.Writer != catalog.SourceWriter(g.Source) {
		hint = "start or remove the nodes that are down; the recovery points then appear"
	}
	return &redoubt.Error{Op: "create recovery points from the latest writes of group", Object: string(id), Hint: hint,
		Err: fmt.Errorf("writes are stored up to position %s, but a failover would open an older recovery point: %w", g.Committed, redoubt.ErrState)}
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
