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
	"github.com/redoubt-dr/redoubt/internal/safeguard/suspicion"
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
	// stepTimeout bounds examining a window, acting on it, and saving, each on its own.
	stepTimeout = 20 * time.Second
	// maxFailures is how often a window is tried before health reports it. If it cannot be read, it is
	// then skipped, which health reports for reportSkipped. Data that is known to be lost is skipped at once.
	maxFailures   = 12
	reportSkipped = time.Hour
	maxTimeouts   = 4
	// maxBacklog is how long detection may be behind before health reports it.
	maxBacklog = 10 * time.Minute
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
	wasOff     map[string]bool // by the UUID of the group, until it has been examined again
	complaints complaint.Causes

	latest  sync.Map // the progress of each track after its last step, by group
	failing sync.Map // the last error of each track that has more than maxFailures, by group
}

// New returns a Watcher, which does nothing until Run is called.
func New(o Options) *Watcher {
	w := &Watcher{o: o, catalog: o.Node.Catalog(), tracks: map[redoubt.GroupID]*track{}, wasOff: map[string]bool{}}
	w.window.rand = rand.New(rand.NewPCG(rand.Uint64(), rand.Uint64()))
	return w
}

// Status describes the detection in one group.
type Status struct {
	Off          bool
	Examined     redoubt.Position // zero if no point was examined yet
	Level, Limit suspicion.Evidence
	Skipped      Skipped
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
	return Status{Off: w.o.Exempt()(g), Examined: p.Examined, Level: p.level(now), Limit: p.limit(all, now), Skipped: p.Skipped}, err
}

// Failing returns an error if this node owns the group, and keeps failing to examine its writes
// or has recently skipped unreadable ones.
func (w *Watcher) Failing(id redoubt.GroupID) error {
	v, _ := w.failing.Load(id)
	err, _ := v.(error)
	v, _ = w.latest.Load(id)
	p, _ := v.(progress)
	if err == nil && w.o.Now().Sub(p.Skipped.Unreadable) < reportSkipped && (!p.Skipped.Lost || w.hasOpenLoss(id)) {
		return errors.New(p.Skipped.String())
	}
	return err
}

// hasOpenLoss reports whether the group has lost segments that no operator has given up.
func (w *Watcher) hasOpenLoss(id redoubt.GroupID) bool {
	g, ok := w.catalog.Group(id)
	if !ok {
		return false
	}
	accepted, _ := w.o.Store.AcceptedLoss(&g)
	return w.catalog.Redundancy(id).Lost > accepted
}

// Run examines new writes until ctx is cancelled.
func (w *Watcher) Run(ctx context.Context) {
	for round := 1; uptime.Sleep(ctx, uptime.UntilTick(interval)) == nil; round++ {
		groups := w.due()
		samples := min(max(roundSamples/max(len(groups), 1), minSamples), maxSamples)
		for i := 0; i < len(groups) && ctx.Err() == nil; i++ {
			w.catchUp(ctx, &groups[i], samples)
		}
		if err := w.save(ctx, round%saveRounds == 0); err != nil {
			w.o.Logger.Debug("cannot save the progress of encryption detection", "err", err)
		}
	}
}

// catchUp takes steps until the group has no backlog, or it is time for the other groups.
func (w *Watcher) catchUp(ctx context.Context, g *catalog.Group, samples int) {
	t, began := w.tracks[g.ID], w.o.Now()
	err := w.step(ctx, g, t, samples)
	for err == nil && !t.behindSince.IsZero() && w.o.Now().Sub(began) < interval {
		err = w.step(ctx, g, t, samples)
	}
	switch {
	case err != nil && !errors.Is(ctx.Err(), context.Canceled):
		w.failed(g, t, err)
	case !t.behindSince.IsZero() && began.Sub(t.behindSince) > maxBacklog:
		w.failing.Store(g.ID, errors.New("writes arrive faster than this node can examine them"))
	default:
		w.failing.Delete(g.ID)
	}
}

// due updates the set of tracks, and returns the groups that need a step.
func (w *Watcher) due() (due []catalog.Group) {
	exempt, now := w.o.Exempt(), w.o.Now()
	tracks := make(map[redoubt.GroupID]*track, len(w.tracks))
	for _, g := range w.catalog.Groups() {
		if g.Owner != w.o.Node.ID() || g.Baseline == 0 {
			delete(w.wasOff, g.UUID)
			continue
		}
		if exempt(&g) {
			w.wasOff[g.UUID] = true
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
	t.restartAt(p.Examined, now)
	t.unsaved, t.stalled = false, t.unusual(p.LevelAt) && t.inEpisode() && t.Examined != g.Committed
	return t, nil
}

// step examines a group's next window, and acts on the evidence.
func (w *Watcher) step(ctx context.Context, g *catalog.Group, t *track, samples int) error {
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
	t.pending, t.stalled = true, unexamined != nil
	if err := errors.Join(unexamined, w.judge(ctx, g, t, all)); err != nil {
		return err
	}
	t.pending, t.failures = false, 0
	return nil
}

// advance moves the track one window towards the group's newest point.
func (w *Watcher) advance(ctx context.Context, g *catalog.Group, t *track, samples int) error {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	past, _ := w.catalog.Timeline(g.ID)
	newest := past.Visible(g.Committed)
	if past.Check(newest) != nil {
		t.behindSince = time.Time{}
		return nil
	}
	defer func() {
		if t.Examined.LSN >= newest.LSN {
			t.seen, t.behindSince = g.Committed, time.Time{}
		} else if t.behindSince.IsZero() {
			t.behindSince = w.o.Now()
		}
	}()
	if !t.Examined.IsZero() && !g.Lineage.Contains(t.Examined) { // A failover chose an earlier point or a branch.
		if !g.Lineage.Contains(t.Episode.Onset) {
			t.forgetEvidence()
		}
		t.restartAt(lastShared(g.Lineage, t.Examined), w.o.Now())
	}
	old := t.Examined
	var err error
	if !old.IsZero() && past.Check(old) != nil { // It is being pruned, or was while no node held a lease.
		var p timeline.Point
		p, err = w.pointUpTo(ctx, g, old)
		old = p.Position
	}
	if err != nil && !errors.Is(err, redoubt.ErrNotFound) && !w.givesUp(ctx, g, t, err) {
		return err
	}
	if w.wasOff[g.UUID] || old.IsZero() {
		w.begin(g, &past, t, newest)
		return nil
	}
	end := w.windowEnd(g, &past, t, newest)
	stretches := stretchesAfter(g, t.Examined, end)
	if len(stretches) == 0 {
		return nil
	}
	defer w.o.Store.Lease(g.ID, end)()
	first := redoubt.Position{Epoch: stretches[0].Epoch, LSN: stretches[0].From + 1}
	e, err := w.examine(ctx, g, t, old, end, stretches, samples)
	switch {
	case err == nil:
		if end != newest && e.random < archiveFlow { // A backlog can pass hours of writes within archivePause.
			t.ArchiveUntil = time.Time{}
		}
		t.record(e, first, end, w.o.Now())
		t.timeouts = max(t.timeouts-1, 0)
	case ctx.Err() != nil:
		t.timeouts = min(t.timeouts+1, maxTimeouts)
	case w.givesUp(ctx, g, t, err):
		t.skip(first.LSN, end, w.o.Now())
		t.Skipped.Unreadable, t.Skipped.Lost = w.o.Now(), redoubt.IsLost(err) || w.catalog.Redundancy(g.ID).Lost > 0
		if redoubt.IsLost(err) { // This is no failure of the detector, so the next window need not wait.
			return nil
		}
	}
	return err
}

// begin moves a track that has nothing to compare with to the oldest point that is of use.
func (w *Watcher) begin(g *catalog.Group, past *timeline.Timeline, t *track, newest redoubt.Position) {
	from, p := max(t.Examined.LSN, g.Baseline), pointFrom(g, past, max(t.Examined.LSN+1, g.Baseline), newest)
	// A group that is older than detection would pile up the evidence of its whole history.
	first, _ := w.catalog.FindSegment(g.ID, p.Epoch, p.LSN)
	predates := t.Examined.IsZero() && w.o.Now().Sub(time.Unix(0, first.LastTime)) > timeline.Day
	if w.wasOff[g.UUID] || predates {
		p = newest
	}
	if t.urgent = true; p.LSN > from {
		t.skip(from+1, p, w.o.Now())
	} else {
		t.moveTo(p, w.o.Now())
	}
	delete(w.wasOff, g.UUID)
}

// givesUp reports whether to stop retrying after err. Slow and absent nodes are waited for.
func (w *Watcher) givesUp(ctx context.Context, g *catalog.Group, t *track, err error) bool {
	slow := ctx.Err() != nil || errors.Is(err, context.DeadlineExceeded)
	absent := errors.Is(err, redoubt.ErrUnavailable) && !errors.Is(err, redoubt.ErrCorrupt) && w.catalog.Redundancy(g.ID).Lost == 0
	return redoubt.IsLost(err) || t.failures >= maxFailures && !slow && !absent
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
		t.unsaved, t.urgent = err != nil, t.urgent && err != nil
	}
	return err
}
