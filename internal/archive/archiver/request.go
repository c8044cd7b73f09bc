package archiver

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/timeline"
)

// Request queues a recovery point for the group's owner to archive. If keep is 0, the group's
// schedule says how long the point is locked. It returns that period. With rewrite, all data is uploaded again.
func (a *Archiver) Request(ctx context.Context, id redoubt.GroupID, at redoubt.Position, written time.Time, keep time.Duration, by string, rewrite bool) (time.Duration, error) {
	const op = "archive a recovery point of"
	refuse := func(cause string, is error, hint string) error {
		return &redoubt.Error{Op: op, Object: string(id), Err: fmt.Errorf("%s: %w", cause, is), Hint: hint}
	}
	err := a.o.Cluster.Amend(ctx, func(c *catalog.Catalog) ([]catalog.Document, error) {
		s, err := settingsTable.Value(c, single)
		if err != nil {
			return nil, err
		}
		if !s.active() {
			return nil, notSetUp(op, string(id))
		}
		g, ok := c.Group(id)
		if !ok {
			return nil, noGroup(id)
		}
		schedules, err := a.o.Schedules()
		if err != nil {
			return nil, err
		}
		switch keep = cmp.Or(keep, min(schedules(&g).Keep, s.MaxKeep)); {
		case keep == 0:
			return nil, refuse("no policy says how long the group's points are kept in the archive", redoubt.ErrInvalid, "add a period such as --keep 90d")
		case keep < time.Minute || keep > s.MaxKeep:
			return nil, refuse("the period must be from 1m to the site's maximum of "+timeline.FormatSpan(s.MaxKeep), redoubt.ErrInvalid,
				"a lock cannot be undone; to allow longer ones, set up the archive again with --max-keep")
		}
		var full bool
		docs, err := editRecord(c, s.ID, g.UUID, func(r *record) {
			if slices.ContainsFunc(r.Requests, func(q request) bool { return q.Position == at && q.Keep >= keep && q.Full == rewrite }) {
				return // The command was repeated.
			}
			full = len(r.Requests) >= maxRequests
			r.Requests = append(r.Requests, request{at, written, keep, a.o.Now(), by, rewrite, false})
			if r.Abandoned.Position == at {
				r.Abandoned = abandoned{}
			}
			r.Failure.Time = time.Time{} // The operator does not wait for the next retry.
		})
		if full {
			return nil, refuse(fmt.Sprintf("%d points are already waiting to be archived", maxRequests), redoubt.ErrState, "wait for them, and watch redoubt archive status "+string(id))
		}
		return docs, err
	})
	return keep, err
}

func noGroup(id redoubt.GroupID) error {
	return &redoubt.Error{Op: "find group", Object: string(id), Err: redoubt.ErrNotFound,
		Hint: "the archive may still have points of a deleted group; see redoubt archive points --help"}
}
