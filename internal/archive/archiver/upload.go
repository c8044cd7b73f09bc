package archiver

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/archive"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/monitor/events"
	"github.com/redoubt-dr/redoubt/internal/safeguard/suspicion"
	"github.com/redoubt-dr/redoubt/policy"
	"github.com/redoubt-dr/redoubt/timeline"
)

const (
	progressInterval = 30 * time.Second
	maxGeneration    = 10 * timeline.Day
)

// generation is the time by which data is locked for longer than its point, so that its locks need
// to be extended only once in that time.
func generation(keep time.Duration) time.Duration { return min(keep/10, maxGeneration) }

// uploadRequested archives a point that an operator has asked for.
func (a *Archiver) uploadRequested(ctx context.Context, c *connection, g *catalog.Group, q request) error {
	var p *point
	var rewritten bool
	err := a.findMissing(ctx, c, g, false)
	if err == nil {
		p, rewritten, err = a.upload(ctx, c, g, q)
	}
	return a.finishUpload(ctx, c, g, q, p, err, func(r *record) {
		if r.note(p, rewritten, err, a.o.Now()); err == nil || r.Failure.Count >= maxFailures {
			r.Requests = slices.DeleteFunc(r.Requests, func(x request) bool { return x.Position == q.Position && x.Requested.Equal(q.Requested) })
			if err != nil {
				r.Abandoned = abandoned{q.Position, r.Failure}
			} else if q.By != suspicion.PinnedBy || q.Position == r.Abandoned.Position {
				r.Abandoned = abandoned{}
			}
		}
	})
}

// uploadScheduled archives the point that the schedule selects now, unless the archive has it.
func (a *Archiver) uploadScheduled(ctx context.Context, c *connection, g *catalog.Group, schedule policy.Archive) error {
	var p *point
	var rewritten bool
	q, err := a.choose(ctx, g, schedule)
	if err == nil {
		err = a.findMissing(ctx, c, g, false)
	}
	var r *record
	if err == nil {
		r, err = a.readRecord(&c.settings, g.UUID)
	}
	if err == nil {
		next, all := a.describePoint(ctx, g, q), a.suspicions(g)
		worse := func(p point) bool {
			return p.Doubtful && !doubtful(next) || !next.Suspect && suspect(g, all, p.Position)
		}
		if q.Keep = r.keepFor(q, schedule, c.MaxKeep, worse); !r.covers(q, schedule.Every) {
			p, rewritten, err = a.upload(ctx, c, g, q)
		}
	}
	if p != nil {
		p.Chosen = q.Requested
	}
	if err == nil {
		err = staleBookmark(g, q, schedule)
	}
	return a.finishUpload(ctx, c, g, q, p, err, func(r *record) {
		if r.note(p, rewritten, err, a.o.Now()); err == nil {
			r.Current, r.Epoch = q.Requested, g.Epoch
		}
	})
}

func (a *Archiver) choose(ctx context.Context, g *catalog.Group, schedule policy.Archive) (request, error) {
	q := request{Keep: schedule.Keep, Requested: a.o.Now()}
	at, err := timeline.ParsePoint(schedule.At)
	if err == nil {
		q.Position, q.Time, err = a.o.History.Resolve(ctx, g.ID, at)
	}
	return q, err
}

func doubtful(d archive.Description) bool {
	return d.PossibleDamage || d.Consistency == archive.Inconsistent
}

// keepFor returns the longest lock among the tiers that have no point in their current period yet.
// A point does not count if it is damaged, or worse than the requested one.
func (r *record) keepFor(q request, schedule policy.Archive, limit time.Duration, worse func(point) bool) time.Duration {
	for _, t := range schedule.Tiers() {
		start, keep := t.Start(q.Requested), min(t.Keep, limit)
		if !slices.ContainsFunc(r.Points, func(p point) bool {
			return p.sound() && !worse(p) && !p.Chosen.Before(start) && !p.Until.Before(start.Add(keep))
		}) {
			q.Keep = max(q.Keep, keep)
		}
	}
	return q.Keep
}

// covers reports whether the point of an idle group is still locked for long enough. Otherwise it
// is archived again, which extends its locks and uploads no data.
func (r *record) covers(q request, every time.Duration) bool {
	needed := q.Requested.Add(max(q.Keep-generation(q.Keep), 2*every))
	return !r.Verification.Rewrite && r.has(q.Position, needed)
}

// staleBookmark returns an error if the selected point is no longer advancing with the group's writes.
func staleBookmark(g *catalog.Group, q request, schedule policy.Archive) error {
	behind := time.Unix(0, g.CommittedTime).Sub(q.Time)
	if behind <= 2*schedule.Every {
		return nil
	}
	return &redoubt.Error{Op: "archive group", Object: string(g.ID), Hint: "check the group's health, for latest-app its bookmark_every and hooks, and for latest-clean its suspicions",
		Err: fmt.Errorf("the point %s is %s older than the group's newest write: %w", schedule.At, timeline.FormatSpan(behind.Round(time.Second)), redoubt.ErrState)}
}

// note adds the outcome of an upload to the record. p is nil if nothing was stored.
func (r *record) note(p *point, rewritten bool, err error, now time.Time) {
	if r.Progress = nil; p != nil {
		r.add(*p, now)
	}
	if rewritten { // The new copy is verified at once.
		r.Verification = verification{Count: r.Verification.Count}
	}
	if err != nil {
		r.Failure.add(now, err)
	} else {
		r.Failure = failure{}
	}
}

// finishUpload commits and reports the outcome of an upload that was not cancelled.
func (a *Archiver) finishUpload(ctx context.Context, c *connection, g *catalog.Group, q request, p *point, failed error, change func(*record)) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	var failures int
	if err := a.update(ctx, &c.settings, g.UUID, func(r *record) { change(r); failures = r.Failure.Count }); err != nil {
		return err
	}
	e := events.Event{Action: "upload", Object: "group/" + string(g.ID), Person: q.By}
	if !q.Position.IsZero() {
		e.New = q.Position.String()
	}
	if p != nil {
		e.ID, e.Text = p.ID, fmt.Sprintf("uploaded %s; %s until %s", admin.FormatSize(p.Uploaded), archive.LockedOrKept(c.URL), p.Until.UTC().Format(time.RFC3339))
	}
	if p != nil || failed != nil && failures <= maxFailures { // After that, health reports the failure.
		a.report(e, failed)
	}
	return nil
}

// upload writes one point to the archive. rewritten says that it shares no data with earlier ones.
func (a *Archiver) upload(ctx context.Context, c *connection, g *catalog.Group, q request) (_ *point, rewritten bool, _ error) {
	recipient, err := a.o.Keys.Recovery()
	if err != nil {
		return nil, false, err
	}
	r, err := a.readRecord(&c.settings, g.UUID)
	if err != nil {
		return nil, false, err
	}
	q.Time = r.pointTime(g, q)
	v, err := a.o.Open(ctx, g.ID, q.Position)
	if err != nil {
		return nil, false, err
	}
	defer func() { _ = v.Close() }() // it was only read
	onProgress, stop := a.publishProgress(ctx, c, g, q.Position)
	defer stop()
	keep := min(q.Keep, c.MaxKeep)
	until, full := a.o.Now().Add(keep), q.Full || r.Verification.Rewrite
	for _, p := range r.Points {
		if p.Position == q.Position && (full || !p.sound()) { // The new copy replaces this one.
			until = latest(until, p.Until)
		}
	}
	p, err := c.Write(ctx, archive.Request{
		Description: a.describePoint(ctx, g, q), Source: &source{View: v, pace: a.pacer(ctx, c)}, Recipient: recipient,
		Until: until, Generation: generation(keep), Full: full, Progress: onProgress,
	})
	if err != nil {
		return nil, false, err
	}
	return &point{ID: p.ID, Position: q.Position, Time: q.Time, Archived: p.Archived, Until: p.Until, Uploaded: p.Uploaded, Doubtful: doubtful(p.Description)}, r.Verification.Rewrite, nil
}

func (a *Archiver) describePoint(ctx context.Context, g *catalog.Group, q request) archive.Description {
	c := a.o.Cluster.Catalog()
	d := archive.Description{Group: g.ID, Position: q.Position, Time: q.Time, Consistency: "crash", Labels: map[string]string{archive.SiteLabel: c.Cluster(), archive.GroupLabel: g.UUID, "host": g.Source}}
	d.PossibleDamage = a.o.PossibleDamage(g.ID, q.Position)
	d.Suspect, d.OutOfOrder = suspect(g, a.suspicions(g), q.Position), q.repair || q.By == suspicion.PinnedBy
	last := g.Written(q.Position)
	for _, b := range c.Bookmarks(g.ID, redoubt.Stretch{Epoch: last.Epoch, From: last.LSN - 1, To: last.LSN}, 1, nil) {
		if d.Bookmark = b.Name; b.App {
			d.Consistency = "app"
		}
	}
	if a.o.History.Inconsistency(ctx, g.ID, q.Position) != nil {
		d.Consistency = archive.Inconsistent
	}
	return d
}

// publishProgress regularly copies what update was last given to the catalog, until stop is called.
func (a *Archiver) publishProgress(ctx context.Context, c *connection, g *catalog.Group, at redoubt.Position) (update func(read, uploaded uint64), stop func()) {
	var read, uploaded atomic.Uint64
	var running sync.WaitGroup
	ctx, cancel := context.WithCancel(ctx)
	running.Go(func() {
		for range uptime.Every(ctx, progressInterval) {
			p := &progress{at, a.o.Cluster.ID(), a.o.Now(), read.Load(), uploaded.Load()}
			if err := a.update(ctx, &c.settings, g.UUID, func(r *record) { r.Progress = p }); err != nil {
				a.o.Logger.Debug("cannot record the progress of an upload", "group", string(g.ID), "err", err)
			}
		}
	})
	return func(r, u uint64) { read.Store(r); uploaded.Store(u) }, func() { cancel(); running.Wait() }
}

// pacer returns a function that waits until n more bytes may be processed.
func (a *Archiver) pacer(ctx context.Context, c *connection) func(n int) error {
	return func(n int) error { return a.limit.Wait(ctx, int64(n), c.Rate) }
}

// source reads a view at the node's rate, and past the cache that failovers need.
type source struct {
	View
	pace func(n int) error
}

// ReadAt implements archive.Source.
func (s *source) ReadAt(d redoubt.DiskID, p []byte, off uint64) error {
	if err := s.pace(len(p)); err != nil {
		return err
	}
	return s.ReadThrough(d, p, off)
}
