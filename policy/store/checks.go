package store

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/policy"
)

// A check that could not be carried out is tried again after pauses that grow between these.
const (
	firstRetry = 5 * time.Second
	lastRetry  = time.Hour
)

// schedule runs the checks of this node's groups, one at a time: an operator's own finds room.
type schedule struct {
	*Store
	// rest is until when a check is not run again. The catalog has only a group's newest
	// checks, and none that could not be carried out.
	rest map[groupCheck]rest
}

type rest struct {
	until time.Time
	retry time.Duration // the pause, after a failure
}

type groupCheck struct {
	uuid string
	policy.Check
}

// round runs each check that is due.
func (s *schedule) round(ctx context.Context) error {
	d, err := s.read()
	if err != nil {
		return err
	}
	maps.DeleteFunc(s.rest, func(_ groupCheck, r rest) bool { return s.o.Now().Sub(r.until) > lastRetry })
	for _, g := range s.owned(d) {
		if d, err = s.read(); err != nil { // a round may take hours
			return err
		}
		for _, c := range d.protection(&g).Checks() {
			rests := s.o.Now().Before(s.rest[groupCheck{g.UUID, c}].until)
			if !rests && checkable(&g) && !s.checkedWithin(&g, c.Script, c.Every) && ctx.Err() == nil {
				s.run(ctx, &g, c)
			}
		}
	}
	return nil
}

func (s *schedule) run(ctx context.Context, g *catalog.Group, c policy.Check) {
	key, retry := groupCheck{g.UUID, c}, time.Duration(0)
	if err := s.o.Check(ctx, g.ID, c); err != nil && ctx.Err() == nil {
		retry = min(max(4*s.rest[key].retry, firstRetry), lastRetry, c.Every)
		s.o.Logger.Error("cannot run a scheduled recovery check", "group", string(g.ID), "script", c.Script, "err", err, "hint", redoubt.Hint(err))
	}
	s.rest[key] = rest{s.o.Now().Add(cmp.Or(retry, c.Every)), retry}
}

func checkable(g *catalog.Group) bool { return g.Baseline != 0 && g.State != catalog.StateUnprotected }

// checkedWithin reports whether any node has run the script on the group that recently.
func (s *Store) checkedWithin(g *catalog.Group, script string, span time.Duration) bool {
	return slices.ContainsFunc(s.o.Cluster.Catalog().Checks(g.ID), func(c catalog.Check) bool {
		return c.Script == script && s.o.Now().Sub(time.Unix(0, c.Time)).Abs() < span
	})
}
