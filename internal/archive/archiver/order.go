package archiver

import (
	"time"

	"github.com/redoubt-dr/redoubt/cluster/catalog"
)

// pointTime returns the time by which a point is ordered in the archive, normally that of its last write.
// A failover to an earlier point, or its cancellation, makes old writes current again. Such a point must
// count as newer than the history that was given up, because the newest is restored by default, verified and kept.
func (r *record) pointTime(g *catalog.Group, q request) time.Time {
	t := q.Time
	if q.Position.Epoch < g.Epoch || q.repair { // g may be older than q.
		return t
	}
	if g.PromotedAt != 0 {
		t = latest(t, time.Unix(0, g.PromotedAt))
	}
	for _, p := range r.Points { // The catalog does not have the time of a cancellation.
		if p.Position.Epoch < g.Epoch {
			t = latest(t, p.Time)
		}
	}
	return t
}

// rolledBack reports whether the newest archived point, which a restore uses by default, has left the
// group's history since the last scheduled upload.
func (r *record) rolledBack(g *catalog.Group) bool {
	return len(r.Points) > 0 && r.Epoch != g.Epoch && !g.Lineage.Contains(r.newest().Position)
}
