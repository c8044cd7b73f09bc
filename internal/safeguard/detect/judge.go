package detect

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/safeguard/suspicion"
	"github.com/redoubt-dr/redoubt/timeline"
)

// A lease ends with its node. So once the level reaches earlyPinShare of the limit, or a header is
// lost, the pin named earlyPin keeps the clean point, until the episode fades or becomes a suspicion.
const (
	earlyPin      = "before-unusual-writes"
	earlyPinShare = 0.25
	earlyPinFor   = 7 * timeline.Day // in case the detector fails to remove it
)

// judge raises or updates a suspicion if the level is over the limit, and pins clean points.
func (w *Watcher) judge(ctx context.Context, g *catalog.Group, t *track, all suspicion.List) (err error) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	now := w.o.Now()
	level, limit, current := t.level(now), t.limit(all, now), all.Current(g, now)
	over := t.inEpisode() && level.Exceeds(limit)
	t.Baseline.learn(level, over || current != nil, now)
	if over && (current == nil || level.Exceeds(current.Peak.Scale(1.25))) {
		if all, err = w.raise(ctx, g, t, now); err != nil {
			return err
		}
	}
	for _, s := range all {
		if s.Pinned || s.State == suspicion.Dismissed || now.Sub(s.Detected) >= suspicion.KeepFor {
			continue
		}
		p, err := w.pointToPin(ctx, g, s.Clean)
		if err == nil {
			err = suspicion.Pin(ctx, w.o.Node, g, s, p, w.pinEnd(g, suspicion.KeepFor))
		}
		if err != nil {
			return err
		}
	}
	if err := w.extendPins(ctx, g, all); err != nil {
		return err
	}
	return w.pinEarly(ctx, g, t, t.inEpisode() && all.Current(g, now) == nil, level.Exceeds(limit.Scale(earlyPinShare)) || now.Before(t.EpisodeUntil))
}

// extendPins keeps the clean points pinned for as long as latest-clean may select them. It does not
// bring back a pin that an operator has removed.
func (w *Watcher) extendPins(ctx context.Context, g *catalog.Group, all suspicion.List) error {
	soon := w.pinEnd(g, suspicion.KeepFor/2).UnixNano()
	for _, p := range w.catalog.Retention(g.ID).Pins {
		endsSoon := p.By == suspicion.PinnedBy && p.Until != 0 && p.Until < soon
		if !endsSoon || !slices.ContainsFunc(all, func(s suspicion.Suspicion) bool { return s.PinName() == p.Name && s.Taints(g) }) {
			continue
		}
		if err := suspicion.SetPin(ctx, w.o.Node, g.ID, p.Name, timeline.Point{Position: p.Position, Time: p.Time}, w.pinEnd(g, suspicion.KeepFor)); err != nil {
			return err
		}
	}
	return nil
}

// raise records the track's episode as a suspicion, or adds its evidence to the current one.
func (w *Watcher) raise(ctx context.Context, g *catalog.Group, t *track, now time.Time) (all suspicion.List, _ error) {
	clean, _ := w.pointUpTo(ctx, g, t.Episode.Clean) // Its time is not worth delaying the alert.
	justClosed := func(s suspicion.Suspicion) bool { return s.Onset == t.Episode.Onset && s.State != suspicion.Open }
	err := suspicion.Update(ctx, w.o.Node, g, func(l suspicion.List) (suspicion.List, error) {
		if s := l.Current(g, now); s != nil {
			s.Peak = s.Peak.Max(t.level(now))
		} else if !slices.ContainsFunc(l, justClosed) {
			l = l.Add(g, suspicion.Suspicion{Suspicion: t.Episode, CleanTime: clean.Time, Detected: now, At: t.Examined, Peak: t.level(now)})
		}
		all = l
		return l, nil
	})
	return all, err
}

// pinEarly removes the early pin unless it is useful, and sets it if it is useful and due.
func (w *Watcher) pinEarly(ctx context.Context, g *catalog.Group, t *track, useful, due bool) error {
	for _, p := range w.catalog.Retention(g.ID).Pins {
		if p.Name != earlyPin {
			continue
		}
		if p.By != suspicion.PinnedBy || useful && p.Position == t.Episode.Clean {
			return nil
		}
		if err := suspicion.RemovePin(ctx, w.o.Node, g.ID, earlyPin); err != nil {
			return err
		}
	}
	if !useful || !due {
		return nil
	}
	p, err := w.pointToPin(ctx, g, t.Episode.Clean)
	if err != nil {
		return err
	}
	t.Episode.Clean = p.Position
	return suspicion.SetPin(ctx, w.o.Node, g.ID, earlyPin, p, w.pinEnd(g, earlyPinFor))
}

// pinEnd goes by the node's clock, so that a host cannot shorten a pin by dating its writes back.
func (w *Watcher) pinEnd(g *catalog.Group, span time.Duration) time.Time {
	return time.Unix(0, max(w.o.Now().UnixNano(), w.catalog.Retention(g.ID).Clock)).Add(span)
}

// pointToPin is pointUpTo, but does not settle for an earlier point while p may still come back.
// During a pruning pass, a leased point is missing until all nodes have reported their leases.
func (w *Watcher) pointToPin(ctx context.Context, g *catalog.Group, p redoubt.Position) (timeline.Point, error) {
	r := w.catalog.Retention(g.ID)
	if r.Plan != nil && r.Plan.Phase == catalog.PhaseAnnounced && !r.Has(p) && timeline.Tracks(r.Plan.Before).Has(p) {
		return timeline.Point{}, errors.New("the clean point cannot be pinned until a pruning pass has heard from all nodes")
	}
	return w.pointUpTo(ctx, g, p)
}

// pointUpTo returns p if it is a recovery point, and otherwise the last one before it.
func (w *Watcher) pointUpTo(ctx context.Context, g *catalog.Group, p redoubt.Position) (timeline.Point, error) {
	past, _ := w.catalog.Timeline(g.ID)
	return past.Resolve(timeline.PointSpec{Before: p}, w.o.Now(), w.o.Store.History().Times(ctx, g))
}
