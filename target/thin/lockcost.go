package thin

import (
	"context"
	"slices"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/timeline"
)

// LockCost estimates the space that a group takes under a retention lock.
type LockCost struct {
	Forecast        // of the group's policy together with the lock
	Stored   uint64 // bytes of shards that the group has now
	Extra    uint64 // the part of Needs that the policy alone would not need
}

// LockCost predicts the growth of a group that has this lock. It changes nothing.
func (th *Thinner) LockCost(ctx context.Context, id redoubt.GroupID, l *catalog.Lock) (c LockCost, err error) {
	g, err := th.o.History.Group(id)
	if err != nil {
		return c, err
	}
	r, now := th.o.Catalog.Retention(id), th.o.History.Clock(&g)
	tiers, err := th.tiers(ctx, &g, &r, now)
	if err != nil {
		return c, err
	}
	for _, t := range tiers {
		c.Stored += t.Bytes
	}
	c.Forecast, err = th.forecast(ctx, id, withLock(r.Policy, l))
	c.Extra = c.Needs - min(c.Needs, predict(bandsOf(r.Policy, tiers, now), now, c.Free).Needs)
	return c, err
}

// withLock adds to a policy the tiers by which the lock reaches further back. The result is only
// for forecasts, because its steps may not be multiples of each other.
func withLock(p timeline.Policy, l *catalog.Lock) timeline.Policy {
	for _, t := range l.Tiers {
		if t.Step > 0 && t.For > p.Longest() {
			p.Tiers = append(slices.Clip(p.Tiers), timeline.Tier{Step: t.Step, For: t.For})
		}
	}
	return p
}
