package history

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/safeguard/suspicion"
	"github.com/redoubt-dr/redoubt/timeline"
)

// Found is the recovery point that a PointSpec means.
type Found struct {
	Position redoubt.Position
	Time     time.Time // of its write
	Warnings []string  // that the user may have meant another point
}

// Find returns the point that spec means (timeline.Resolve chooses it). It answers for
// everything committed before the call; without a majority of the nodes only positions
// that this node knows already. The name of a bookmark means the newest one on the host.
func (h *History) Find(ctx context.Context, id redoubt.GroupID, spec timeline.PointSpec) (Found, error) {
	if err := h.o.Cluster.Barrier(ctx); err != nil && spec.Position.IsZero() && spec.LSN == 0 {
		return Found{}, err
	}
	if g, ok := h.o.Catalog.Group(id); ok && spec.Bookmark != "" {
		return h.findBookmark(ctx, &g, spec)
	}
	return h.findStored(ctx, id, spec)
}

// Resolve is Find for a caller that has nobody to warn.
func (h *History) Resolve(ctx context.Context, id redoubt.GroupID, spec timeline.PointSpec) (redoubt.Position, time.Time, error) {
	found, err := h.Find(ctx, id, spec)
	return found.Position, found.Time, err
}

// findStored chooses among the points that this node's catalog has.
func (h *History) findStored(ctx context.Context, id redoubt.GroupID, spec timeline.PointSpec) (Found, error) {
	g, err := h.Group(id)
	if err != nil {
		return Found{}, err
	}
	past, _ := h.o.Catalog.Timeline(id)
	if spec.Clean {
		all, err := suspicion.Of(h.o.Catalog, &g)
		if err != nil {
			return Found{}, err
		}
		past.Suspicions = all.NotDismissed()
	}
	p, err := past.Resolve(spec, h.o.Now(), h.Times(ctx, &g))
	if e, ok := errors.AsType[*redoubt.Error](err); ok && errors.Is(err, redoubt.ErrNotFound) {
		if hint := h.BranchHint(ctx, &g, spec, time.Time{}); hint != "" {
			e.Hint = hint
		}
	}
	if err != nil {
		return Found{}, err
	}
	return Found{Position: p.Position, Time: time.Unix(0, p.Time)}, nil
}

// MeansLatest reports whether spec selects whichever point of g is the newest.
func (h *History) MeansLatest(g *catalog.Group, spec timeline.PointSpec) bool {
	if !spec.Clean {
		return spec == timeline.PointSpec{Crash: spec.Crash}
	}
	all, err := suspicion.Of(h.o.Catalog, g)
	if err != nil {
		return false // Resolve reports the error.
	}
	past := timeline.Timeline{Suspicions: all.NotDismissed()}
	_, suspected := past.Suspected(g.Lineage.Path(g.Committed))
	return !suspected
}

// branchSearch limits BranchHint, because a failover may be waiting for it.
const branchSearch = 500 * time.Millisecond

// BranchHint names the point of a branch that fits the time or bookmark in spec better than the
// result of Resolve, which was written at found. It returns "" if it finds none. It never names a
// point that may be encrypted, nor a branch that had already been abandoned at the requested time.
func (h *History) BranchHint(ctx context.Context, g *catalog.Group, spec timeline.PointSpec, found time.Time) (hint string) {
	if spec.Time.IsZero() && spec.Bookmark == "" {
		return ""
	}
	ctx, cancel := context.WithTimeout(ctx, branchSearch)
	defer cancel()
	past, _ := h.o.Catalog.Timeline(g.ID)
	_, branches := past.Lines()
	for _, b := range slices.Backward(branches) {
		if left := h.abandoned(g, b.Epoch); left != 0 && spec.Time.After(time.Unix(0, left)) {
			continue
		}
		spec.Before = redoubt.Position{Epoch: b.Epoch, LSN: b.To}
		if p, err := past.Resolve(spec, h.o.Now(), h.Times(ctx, g)); err == nil && time.Unix(0, p.Time).After(found) && !h.Suspect(g, p.Position) {
			found = time.Unix(0, p.Time)
			hint = fmt.Sprintf("a branch that a failover or rollback left behind has a better match for %s, written at %s; to use it, give --at %s", spec, found.UTC().Format(time.RFC3339), p.Position)
		}
	}
	return hint
}

// abandoned returns when production left an epoch, in Unix nanoseconds, or 0 if that is not known.
func (h *History) abandoned(g *catalog.Group, e redoubt.Epoch) int64 {
	for _, j := range h.o.Catalog.Jobs(g.ID) {
		if j.Epoch >= e && (j.Promoted() || j.Kind == catalog.JobCancel) {
			return j.Began
		}
	}
	return g.PromotedAt
}

// Suspect reports whether a point has writes that looked like mass encryption, unless that was a false alarm.
func (h *History) Suspect(g *catalog.Group, p redoubt.Position) bool {
	all, _ := suspicion.Of(h.o.Catalog, g) // The site's health reports an unreadable document.
	past := timeline.Timeline{Suspicions: all.NotDismissed()}
	_, found := past.Suspected(g.Lineage.Path(p))
	return found
}

// Check refuses what is no recovery point.
func (h *History) Check(g *catalog.Group, p redoubt.Position) error {
	past, _ := h.o.Catalog.Timeline(g.ID)
	return past.Check(p)
}

// CheckStored refuses what is not stored; it need not be a recovery point.
func (h *History) CheckStored(g *catalog.Group, p redoubt.Position) error {
	head, ok := h.o.Catalog.Head(g.ID, p.Epoch)
	if !ok || p.LSN > head || g.Lineage.Path(p) == nil {
		return &redoubt.Error{Op: "find point " + p.String() + " of group", Object: string(g.ID), Err: redoubt.ErrNotFound}
	}
	return nil
}
