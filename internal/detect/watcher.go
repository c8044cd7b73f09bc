package detect

import (
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/complaint"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/suspicion"
	"github.com/redoubt-dr/redoubt/target"
	"github.com/redoubt-dr/redoubt/timeline"
)

const (
	interval = 5 * time.Second
	// saveRounds is how often the progress of a group without unusual writes is saved.
	saveRounds = 12
	// The groups that have new writes share the samples of a round, within the bounds for one group.
	roundSamples           = 1024
	minSamples, maxSamples = 2, 16
	// stepTimeout bounds the work for one group, and the saving.
	stepTimeout = 20 * time.Second
	// maxFailures is how often a window is tried before its writes are passed over.
	maxFailures = 12
)

// Options of a Watcher. All are required.
type Options struct {
	Node   *cluster.Node
	Store  *target.Store
	Logger *slog.Logger
	Now    func() time.Time
	// Exempt returns a function that reports whether a policy turns detection off for a group.
	Exempt func() func(*catalog.Group) bool
}

// A Watcher examines the writes of the groups that its node owns.
type Watcher struct {
	o          Options
	catalog    *catalog.Catalog
	tracks     map[redoubt.GroupID]*track // only Run uses them, and window
	window     window
	complaints complaint.Causes

	latest  sync.Map // the progress of each track after its last step, by group
	failing sync.Map // the last error of each track that has more than maxFailures, by group
}

// New returns a Watcher, which does nothing until Run is called.
func New(o Options) *Watcher {
	w := &Watcher{o: o, catalog: o.Node.Catalog(), tracks: map[redoubt.GroupID]*track{}}
	w.window.rand = rand.New(rand.NewPCG(rand.Uint64(), rand.Uint64()))
	return w
}

// Status describes the detection in one group.
type Status struct {
	Off          bool
	Examined     redoubt.Position // zero if no point was examined yet
	Level, Limit suspicion.Evidence
}

// Status returns what this node knows of a group that has these suspicions.
func (w *Watcher) Status(g *catalog.Group, all suspicion.List) (Status, error) {
	p, err := progressTable.Value(w.catalog, string(g.ID))
	if own, ok := w.latest.Load(g.ID); ok {
		p = own.(progress)
	}
	if p.UUID != g.UUID {
		p = progress{}
	}
	now := w.o.Now()
	return Status{Off: w.o.Exempt()(g), Examined: p.Examined, Level: p.level(now), Limit: p.limit(all, now)}, err
}

// Failing returns an error if this node owns the group, and keeps failing to examine its writes.
func (w *Watcher) Failing(id redoubt.GroupID) error {
	v, _ := w.failing.Load(id)
	err, _ := v.(error)
	return err
}

// Run examines new writes until ctx is cancelled.
func (w *Watcher) Run(ctx context.Context) {
	for round := 1; uptime.Sleep(ctx, uptime.UntilTick(interval)) == nil; round++ {
		groups := w.due()
		samples := min(max(roundSamples/max(len(groups), 1), minSamples), maxSamples)
		for i := 0; i < len(groups) && ctx.Err() == nil; i++ {
			g := &groups[i]
			if err := w.step(ctx, g, w.tracks[g.ID], samples); err != nil && ctx.Err() == nil {
				w.failed(g, w.tracks[g.ID], err)
			}
		}
		if err := w.save(ctx, round%saveRounds == 0); err != nil {
			w.o.Logger.Debug("cannot save the progress of encryption detection", "err", err)
		}
	}
}

// due updates the set of tracks, and returns the groups that need a step.
func (w *Watcher) due() (due []catalog.Group) {
	exempt, now := w.o.Exempt(), w.o.Now()
	tracks := make(map[redoubt.GroupID]*track, len(w.tracks))
	for _, g := range w.catalog.Groups() {
		if g.Owner != w.o.Node.ID() || g.Baseline == 0 || exempt(&g) {
			continue
		}
		t := w.tracks[g.ID]
		if t == nil || t.UUID != g.UUID {
			var err error
			if t, err = w.resume(&g, now); err != nil {
				continue // Health reports the unreadable document.
			}
		}
		t.expire(now)
		if tracks[g.ID] = t; t.seen != g.Committed || t.pending {
			due = append(due, g)
		}
	}
	for id, t := range w.tracks {
		if tracks[id] != t {
			t.releaseAll()
			w.latest.Delete(id)
			w.failing.Delete(id)
		}
	}
	w.tracks = tracks
	return due
}

// resume continues from what the group's last owner saved.
func (w *Watcher) resume(g *catalog.Group, now time.Time) (*track, error) {
	p, err := progressTable.Value(w.catalog, string(g.ID))
	if err != nil {
		return nil, err
	}
	if p.UUID != g.UUID {
		p = progress{UUID: g.UUID}
	}
	id := g.ID
	t := &track{progress: p, pending: true, lease: func(p redoubt.Position) func() { return w.o.Store.Lease(id, p) }}
	for _, held := range []redoubt.Position{p.Episode.Clean, p.Examined} {
		if !held.IsZero() {
			t.moveTo(held, now)
		}
	}
	t.unsaved = false
	return t, nil
}

// step examines a group's new writes, and acts on the evidence.
func (w *Watcher) step(ctx context.Context, g *catalog.Group, t *track, samples int) error {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	defer func() { w.latest.Store(g.ID, t.progress) }()
	all, err := suspicion.Of(w.catalog, g)
	if err != nil {
		return err
	}
	for _, s := range all {
		if s.State != suspicion.Open && s.Number > t.Closed {
			t.Closed = s.Number
			if g.Lineage.Contains(s.Onset) { // The operator has dealt with this evidence.
				t.forgetEvidence()
			}
		}
	}
	// Writes that cannot be read must not keep a suspicion from being raised or pinned.
	unexamined := w.advance(ctx, g, t, samples)
	t.pending = true
	if err := errors.Join(unexamined, w.judge(ctx, g, t, all)); err != nil {
		return err
	}
	t.seen, t.pending, t.failures = g.Committed, false, 0
	w.failing.Delete(g.ID)
	return nil
}

// advance moves the track to the group's newest point.
func (w *Watcher) advance(ctx context.Context, g *catalog.Group, t *track, samples int) error {
	past, _ := w.catalog.Timeline(g.ID)
	newest := past.Visible(g.Committed)
	if newest == t.Examined || past.Check(newest) != nil {
		return nil
	}
	if !t.Examined.IsZero() && !g.Lineage.Contains(t.Examined) { // A failover went back to an earlier point.
		fork, _ := g.Lineage.Find(g.Epoch)
		t.releaseAll()
		t.forgetEvidence()
		t.moveTo(g.Written(redoubt.Position{Epoch: g.Epoch, LSN: fork.At}), w.o.Now())
	}
	old := t.Examined
	var err error
	if !old.IsZero() && past.Check(old) != nil { // It is being pruned, or was while no node held a lease.
		var p timeline.Point
		p, err = w.pointUpTo(ctx, g, old)
		old = p.Position
	}
	if err != nil && !errors.Is(err, redoubt.ErrNotFound) && t.failures < maxFailures {
		return err
	}
	if old.IsZero() { // There is nothing to compare with.
		t.moveTo(newest, w.o.Now())
		t.urgent = true
		return nil
	}
	stretches := stretchesAfter(g, t.Examined, newest)
	if len(stretches) == 0 {
		return nil
	}
	defer w.o.Store.Lease(g.ID, newest)()
	e, err := w.examine(ctx, g, old, newest, stretches, samples, t.inEpisode())
	if err == nil || t.failures >= maxFailures {
		t.record(e, redoubt.Position{Epoch: stretches[0].Epoch, LSN: stretches[0].From + 1}, newest, w.o.Now())
	}
	return err
}

func (w *Watcher) failed(g *catalog.Group, t *track, err error) {
	if t.failures++; t.failures > maxFailures {
		w.failing.Store(g.ID, err)
		w.complaints.Warn(w.o.Logger, w.o.Now(), string(g.ID), "the detection of mass encryption keeps failing, and may miss writes", "group", g.ID, "err", err, "hint", redoubt.Hint(err))
	}
}

// save stores the progress that is urgent or, if all is set, any that changed. The leader then also
// deletes the documents of groups that are gone.
func (w *Watcher) save(ctx context.Context, all bool) error {
	var ids []redoubt.GroupID
	for id, t := range w.tracks {
		if t.unsaved && (all || t.urgent) && len(ids) < catalog.MaxBatch {
			ids = append(ids, id)
		}
	}
	orphans := func() []catalog.Document {
		if !all || !w.o.Node.IsLeader() {
			return nil
		}
		return append(progressTable.Orphans(w.catalog), suspicion.Orphans(w.catalog)...)
	}
	if len(ids) == 0 && len(orphans()) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	err := w.o.Node.Amend(ctx, func(c *catalog.Catalog) ([]catalog.Document, error) {
		docs := orphans()
		for _, id := range ids {
			if g, ok := c.Group(id); !ok || g.Owner != w.o.Node.ID() {
				continue
			}
			changed, err := progressTable.Put(c, string(id), &w.tracks[id].progress)
			if err != nil {
				return nil, err
			}
			docs = append(docs, changed...)
		}
		return docs, nil
	})
	for _, id := range ids {
		t := w.tracks[id]
		t.unsaved, t.urgent = err != nil, false
	}
	return err
}
