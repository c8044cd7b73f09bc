package archiver

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/timeline"
)

// repairRetry is the wait after a repair has failed.
const repairRetry = 6 * time.Hour

// nextRepair returns the index of the oldest point that should be uploaded again now, or -1.
func (r *record) nextRepair(now time.Time) int {
	return slices.IndexFunc(r.Points, func(p point) bool {
		return !p.sound() && !r.Verification.Rewrite && now.After(p.RepairAfter) && p.Until.After(now.Add(2*expiryMargin))
	})
}

// repair archives a damaged point again, with the same expiry, if the site still has it. Its failure
// does not delay other uploads.
func (a *Archiver) repair(ctx context.Context, c *connection, g *catalog.Group, old point) error {
	// A listing cannot tell which packs a verification found damaged, so such a point shares none.
	q := request{Position: old.Position, Time: old.Time, Keep: old.Until.Sub(a.o.Now()) - expiryMargin, Full: old.Damaged, repair: true}
	p, _, err := a.upload(ctx, c, g, q)
	retry := a.o.Now().Add(repairRetry)
	if errors.Is(err, redoubt.ErrNotFound) {
		if _, _, gone := a.o.History.Resolve(ctx, g.ID, timeline.PointSpec{Position: q.Position}); errors.Is(gone, redoubt.ErrNotFound) {
			retry, err = old.Until, nil // The point was pruned, and its damage is already reported.
		}
	}
	return a.finishUpload(ctx, c, g, q, p, err, func(r *record) {
		if r.Progress = nil; p != nil {
			r.add(*p, a.o.Now())
		} else if i := slices.IndexFunc(r.Points, func(p point) bool { return p.ID == old.ID }); i >= 0 {
			r.Points[i].RepairAfter = retry
		}
		if !slices.ContainsFunc(r.Points, func(p point) bool { return p.Damaged }) {
			r.Verification.Damage = ""
		}
	})
}
