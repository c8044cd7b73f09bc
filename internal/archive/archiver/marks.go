package archiver

import (
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/archive"
	"github.com/redoubt-dr/redoubt/internal/safeguard/suspicion"
	"github.com/redoubt-dr/redoubt/policy"
)

// suspicions returns those of a group. Health reports a document that cannot be decoded.
func (a *Archiver) suspicions(g *catalog.Group) suspicion.List {
	all, _ := suspicion.Of(a.o.Cluster.Catalog(), g)
	return all
}

// follows reports whether a point is later than the clean point of s, on the history of the suspicious writes.
func follows(g *catalog.Group, s suspicion.Suspicion, p redoubt.Position) bool {
	includes := func(point, write redoubt.Position) bool {
		return slices.ContainsFunc(g.Lineage.Path(point), func(s redoubt.Stretch) bool {
			return s.Epoch == write.Epoch && write.LSN > s.From && write.LSN <= s.To
		})
	}
	return p.LSN > s.Clean.LSN && (includes(p, s.Onset) || includes(s.Onset, p))
}

// suspect reports whether a point may be encrypted. A resolved suspicion was a real attack, so its
// points stay suspect.
func suspect(g *catalog.Group, all suspicion.List, p redoubt.Position) bool {
	return slices.ContainsFunc(all, func(s suspicion.Suspicion) bool {
		return s.State != suspicion.Dismissed && follows(g, s, p)
	})
}

// marksState returns a value that changes whenever the marks in the bucket may need to change, or
// to be locked for longer. It is empty for a group that has never needed any.
func (r *record) marksState(all suspicion.List) string {
	if r.Marked == "" && len(all) == 0 && r.FoundMissing.IsZero() && r.Verification.Damage == "" {
		return ""
	}
	var b []byte
	for _, s := range all {
		b = fmt.Appendln(b, s.Suspicion, s.State, s.Pinned)
	}
	for _, p := range r.Points {
		b = fmt.Appendln(b, p.ID, p.sound())
	}
	return fmt.Sprintf("%.8x", sha256.Sum256(b))
}

// mark stores in the bucket which of the group's points are suspect or damaged, and queues the
// clean points of suspicions that were not dismissed.
func (a *Archiver) mark(ctx context.Context, c *connection, g *catalog.Group, r *record, all suspicion.List, schedule policy.Archive) error {
	failed := c.UpdateMarks(ctx, g.ID, func(p *archive.Point) {
		i := slices.IndexFunc(r.Points, func(q point) bool { return q.ID == p.ID })
		p.Damaged = p.Damaged || i >= 0 && r.Points[i].Damaged
		// An earlier site or group has used the same positions for other data. Its marks stay.
		if i >= 0 || p.Labels[archive.GroupLabel] == g.UUID && p.Labels[archive.SiteLabel] == a.o.Cluster.Catalog().Cluster() {
			// Only a dismissal removes the mark, because a restored catalog may lack the suspicion.
			dismissed := slices.ContainsFunc(all, func(s suspicion.Suspicion) bool { return s.State == suspicion.Dismissed && follows(g, s, p.Position) })
			p.Suspect = p.Suspect && !dismissed || suspect(g, all, p.Position)
		}
	})
	state, now, keep := r.marksState(all), a.o.Now(), min(max(schedule.Keep, suspicion.KeepFor), c.MaxKeep)
	return a.update(ctx, &c.settings, g.UUID, func(r *record) {
		if failed != nil {
			r.MarkFailure.add(now, failed)
			return
		}
		r.Marked, r.MarkFailure = state, failure{}
		for _, s := range all {
			pinned := s.State != suspicion.Dismissed && s.Pinned && now.Sub(s.Detected) < suspicion.KeepFor
			queued := slices.ContainsFunc(r.Requests, func(q request) bool { return q.Position == s.Clean })
			if pinned && !queued && !r.has(s.Clean, s.Detected.Add(keep-generation(keep))) {
				r.Requests = slices.Insert(r.Requests, 0, request{Position: s.Clean, Time: time.Unix(0, s.CleanTime), Keep: keep, Requested: now, By: suspicion.PinnedBy})
			}
		}
	})
}
