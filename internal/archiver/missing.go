package archiver

import (
	"context"
	"fmt"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/events"
	"github.com/redoubt-dr/redoubt/timeline"
)

const (
	// missingWarning is how long health reports that older points are missing. Nothing can replace
	// them, so the warning would otherwise stay until their locks end.
	missingWarning = 7 * timeline.Day
	// expiryMargin allows for the clock of the node that deletes expired points.
	expiryMargin = time.Hour
)

// findMissing marks the group's locked points that the bucket no longer lists, for example because
// it was replaced by an empty one. It removes the mark from points that are back.
func (a *Archiver) findMissing(ctx context.Context, c *connection, g *catalog.Group) error {
	// The record is read first, so that the listing includes every upload that it names.
	r, err := a.readRecord(&c.settings, g.UUID)
	if err != nil || len(r.Points) == 0 {
		return err
	}
	stored, err := c.PointIDs(ctx, g.ID)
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
			Err: fmt.Errorf("%s: %w", missingText(lost), redoubt.ErrCorrupt), Hint: "find out what changed the bucket; to see the points, run redoubt archive status " + string(g.ID)})
	}
	return err
}

func missingText(n int) string {
	return fmt.Sprintf("locked points are missing from the bucket (%d)", n)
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
