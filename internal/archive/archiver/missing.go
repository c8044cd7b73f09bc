package archiver

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/archive"
	"github.com/redoubt-dr/redoubt/internal/monitor/events"
	"github.com/redoubt-dr/redoubt/timeline"
)

const (
	// missingWarning is how long health reports that older points are missing. Nothing can replace
	// pruned ones, so the warning would otherwise stay until their locks end.
	missingWarning = 7 * timeline.Day
	// expiryMargin allows for the clock of the node that deletes expired points.
	expiryMargin = time.Hour
)

// findMissing marks the group's locked points that have lost an object, and removes the mark from
// points that are whole again. Unless thorough is set, it checks the packs of older points only if
// the newest has lost any.
func (a *Archiver) findMissing(ctx context.Context, c *connection, g *catalog.Group, thorough bool) error {
	// The record is read first, so that the listing includes every upload that it names.
	r, err := a.readRecord(&c.settings, g.UUID)
	if err != nil || len(r.Points) == 0 {
		return err
	}
	stored, err := c.wholePoints(ctx, g.ID, r, thorough)
	if err != nil {
		return err
	}
	now, changes, lost := a.o.Now(), map[string]bool{}, 0
	for _, p := range r.Points {
		if missing := !stored[p.ID]; missing != p.Missing && p.Until.After(now.Add(expiryMargin)) {
			if changes[p.ID] = missing; missing {
				lost++
			}
		}
	}
	if len(changes) == 0 {
		return nil
	}
	err = a.update(ctx, &c.settings, g.UUID, func(r *record) {
		for i, p := range r.Points {
			if missing, ok := changes[p.ID]; ok {
				r.Points[i].Missing = missing
			}
		}
		if lost > 0 {
			r.FoundMissing = now
		}
	})
	if err == nil && lost > 0 {
		a.report(events.Event{Action: "verify", Object: "group/" + string(g.ID)}, &redoubt.Error{Op: "check the archive", Object: c.URL,
			Err: fmt.Errorf("%s: %w", missingText(lost), redoubt.ErrCorrupt), Hint: "find out what changed the archive; to see the points, run redoubt archive status " + string(g.ID)})
	}
	return err
}

// wholePoints returns the IDs of the points in the bucket that are not known to be incomplete.
func (c *connection) wholePoints(ctx context.Context, id redoubt.GroupID, r *record, thorough bool) (map[string]bool, error) {
	l, err := c.List(ctx, id)
	if err != nil {
		return nil, err
	}
	var incomplete map[string]bool
	newest := slices.IndexFunc(l.Points, func(p archive.Point) bool { return p.ID == r.newest().ID })
	if thorough = thorough || newest < 0; !thorough {
		incomplete, err = c.Incomplete(ctx, id, l.Points[newest:newest+1])
		thorough = len(incomplete) > 0
	}
	if thorough {
		incomplete, err = c.Incomplete(ctx, id, l.Points)
	}
	whole := map[string]bool{}
	for _, p := range l.Points {
		whole[p.ID] = !incomplete[p.ID]
	}
	for _, p := range r.Points {
		if _, listed := whole[p.ID]; listed && !thorough || !listed && l.Refusal != nil { // There is no new verdict.
			whole[p.ID] = !p.Missing
		}
	}
	return whole, err
}

func missingText(n int) string {
	return fmt.Sprintf("archived points are missing, or depend on missing or altered objects (%d)", n)
}

// missing counts the points that should still be in the bucket, and are not.
func (r *record) missing(now time.Time) (n int) {
	for _, p := range r.kept(now) {
		if p.Missing {
			n++
		}
	}
	return n
}
