package source

// The capturer takes the cuts of a machine that keeps its own disks, and journals their changes.
//
// Invariant: after a cut, the journal describes that cut's view of every disk, except where
// diskWork says that something is pending or has yet to be scanned. A baseline, which makes a recovery
// point, is appended only when nothing is left for any disk that the point has.
//
// capturestate.go describes how that work outlasts the daemon.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/crashpoint"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/disk/capture"
	"github.com/redoubt-dr/redoubt/ship"
)

const (
	// cutRest is the pause after a cut that was open for as long as it may be. Snapshots, backups
	// and migrations that wait for the machine start then.
	cutRest = time.Second
	// The pause after a cut that was not taken doubles from cutRetryFirst to cutRetry. After one that
	// has failed, and so has disturbed the machine, it doubles up to the interval or cutRetryFailed.
	cutRetryFirst  = 100 * time.Millisecond
	cutRetry       = 2 * time.Second
	cutRetryFailed = time.Minute
)

// errUnfinished ends a cut that has not become a recovery point because work is left.
var errUnfinished = fmt.Errorf("the machine's disks are still being read or compared with the secondary site: %w", redoubt.ErrUnavailable)

// CaptureStatus describes the cuts of a machine that keeps its own disks.
type CaptureStatus struct {
	Every        time.Duration
	LastCut      time.Time // zero: none since the daemon started
	LastPoint    time.Time // of the last cut that became a recovery point in the journal
	NewestStored time.Time // of the last one that the secondary site has stored
	Pending      uint64    // bytes that have changed and are not in the journal yet
	Unscanned    uint64    // bytes that have yet to be compared or copied
	Scan         ship.Scan // the progress of that
	Err          error     // why the last cut failed or was not taken; it may wrap capture.ErrBusy
}

type capturer struct {
	*machineDisks
	contact *contact
	copy    *copier
	leaves  *leaves
	growth  *growth

	// Guarded by turn.
	saved   captureState
	epoch   redoubt.Epoch // that since and work belong to
	since   string        // the last cut whose changes are in work or in the journal
	work    map[redoubt.DiskID]*diskWork
	scanned [2]redoubt.LSN // the journal's head after the last two cuts that scanned
	restFor time.Time      // no cut begins before then

	// Also guarded by turn.
	watchedAt  time.Time        // of the last check for interference
	unaffected redoubt.Position // the journal's head at the last one that found nothing
	urgent     bool             // the machine was down at the last cut, so there is no rate limit and no rest
	speed      scanMeter
	editedAt   *redoubt.Position // the journal's head before a cut with edits that no point has yet

	mu       sync.Mutex
	st       CaptureStatus
	began    time.Time        // of the last cut, by the monotonic clock
	first    redoubt.Position // the first point of its epoch
	unstored []cutPoint

	// Also guarded by mu. See estimateLastRead.
	openTime              time.Duration // of the last cut
	changesCost, fullCost readCost
}

// cutPoint is a recovery point in the journal.
type cutPoint struct {
	at   redoubt.Position
	time time.Time
}

// cutSteps are what a caller adds to a cut. Each may be nil.
type cutSteps struct {
	opened func() error // the view is frozen
	// journaled is called while the cut is open, once the journal has all of it and its baseline.
	journaled func(capture.Cut) error
}

// run takes a cut in every interval until ctx is done.
func (c *capturer) run(ctx context.Context) {
	c.restoreLag()
	defer c.saveLag()
	var due, retry time.Duration
	for ctx.Err() == nil {
		settings := c.settings()
		select {
		case <-time.After(due):
		case <-settings.replaced:
		case <-ctx.Done():
			return
		}
		every := c.settings().CaptureEvery
		if due = c.untilDue(every); due > 0 {
			continue // another task has taken one
		}
		if c.mustMerge() {
			due = mergePoll
			continue
		}
		err := c.point(ctx, cutSteps{})
		retry = min(max(2*retry, cutRetryFirst), every, cutRetryFailed)
		switch {
		case ctx.Err() != nil:
		case err == nil:
			due, retry = max(c.untilDue(every), min(every/10, cutRest)), 0
		case errors.Is(err, errUnfinished):
			due, retry = ackPoll, 0 // point itself waits for restFor
		case errors.Is(err, errWaiting), errors.Is(err, redoubt.ErrReadOnly):
			due = min(retry, cutRetry)
		case errors.Is(err, capture.ErrBusy):
			due = min(max(retry, cutRest), cutRetry)
		default:
			due = max(retry, cutRest)
			c.complain("cannot take a snapshot of the machine; will retry", "err", err, "hint", redoubt.Hint(err))
		}
	}
}

func (c *capturer) untilDue(every time.Duration) time.Duration {
	connected := c.contact.stream().Connected
	c.mu.Lock()
	defer c.mu.Unlock()
	canContinue := connected && c.st.Pending+c.st.Unscanned > 0
	if c.began.IsZero() || c.st.Err != nil || canContinue {
		return 0
	}
	return every - time.Since(c.began)
}

// point takes one cut, and returns nil if it has become a recovery point.
func (c *capturer) point(ctx context.Context, steps cutSteps) error {
	release, err := c.take(ctx)
	if err != nil {
		return err
	}
	defer release()
	return c.pointInTurn(ctx, steps)
}

// pointInTurn is point for a caller that holds turn.
func (c *capturer) pointInTurn(ctx context.Context, steps cutSteps) error {
	if err := c.rest(ctx); err != nil {
		return err
	}
	began := time.Now()
	c.checkInterference(ctx)
	cut, err := c.cutOnce(ctx, steps)
	if ctx.Err() == nil {
		c.noteOutcome(began, err)
	}
	isPoint := err == nil
	if isPoint && steps.journaled != nil {
		err = steps.journaled(cut)
	} else if isPoint {
		c.markEdits(ctx)
	}
	live, _ := cut.(capture.LiveCut) // nothing waits for such a cut to end
	if cut != nil {
		c.cut.Store(nil)
		if endedEarly := isClosed(cut.Yield()) || errors.Is(err, errUnfinished); endedEarly && live == nil && !c.urgent {
			c.restFor = time.Now().Add(cutRest)
		}
		if closeErr := cut.Close(); closeErr != nil {
			c.complain("cannot end the snapshot of the machine", "err", closeErr, "hint", redoubt.Hint(closeErr))
		}
	}
	c.clock.Store(nil)
	if cut != nil && live == nil {
		err = cmp.Or(c.saveUnfinished(), err)
	}
	if !isPoint {
		return err
	}
	err = cmp.Or(err, c.savePoint())
	if live != nil && c.saved.Cut == cut.ID() {
		live.Saved()
	}
	return err
}

// rest waits until the next cut may begin. The caller holds turn.
func (c *capturer) rest(ctx context.Context) error {
	if d := time.Until(c.restFor); d > 0 {
		return uptime.Sleep(ctx, d)
	}
	return nil
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// cutOnce journals a cut, and its baseline unless it returns an error. It returns the cut, still
// open, or nil if none was opened.
func (c *capturer) cutOnce(ctx context.Context, steps cutSteps) (capture.Cut, error) {
	machine, err := c.hypervisor()
	if err == nil {
		err = c.prepare()
	}
	if err != nil {
		return nil, err
	}
	now, names := c.host.Now(), c.names()
	c.clock.Store(&now)
	needsView, caughtUp := steps.opened != nil || steps.journaled != nil, c.since != "" && c.idle()
	if !needsView && caughtUp && machine.Unchanged(ctx, c.since, names) {
		if c.lastPointWaits() { // more of the same would only lengthen the backlog
			return nil, nil
		}
		return nil, c.appendBaseline()
	}
	cut, err := machine.Cut(ctx, c.since, names)
	if err != nil {
		return nil, err
	}
	if t := cut.Time(); t.After(now) {
		c.clock.Store(&t)
	}
	c.cut.Store(&cut)
	crashpoint.Here("source.capture.opened")
	if steps.opened != nil {
		if err := steps.opened(); err != nil {
			return cut, err
		}
	}
	c.noteEdits(cut)
	since := c.since
	if err := c.noteChanges(ctx, cut, names); err != nil {
		return cut, err
	}
	err = c.readUntilYield(ctx, cut, c.host.Now().Sub(now))
	c.inexact(cut, func(id redoubt.DiskID, e redoubt.Extent) { c.work[id].Changed(e) })
	crashpoint.Here("source.capture.read")
	if torn := cut.Check(); torn != nil {
		return cut, errors.Join(torn, c.distrustReads(ctx, cut, since))
	}
	if err != nil {
		return cut, err
	}
	return cut, c.finishCut()
}

// finishCut appends the baseline if the journal has all of the open cut, and before it the joins
// of new disks that are complete.
func (c *capturer) finishCut() error {
	var hasDisk, awaitsDisk bool
	for _, w := range c.work {
		if !w.done() && !w.absent {
			return errUnfinished
		}
		hasDisk, awaitsDisk = hasDisk || w.done() && c.owns(w.Disk.Name), awaitsDisk || !w.done()
	}
	if awaitsDisk && !hasDisk { // the point would have only the machine's definition
		return errUnfinished
	}
	for id, w := range c.work {
		if !w.absent || !w.done() {
			continue
		}
		join := []redoubt.Write{{Disk: id, Kind: redoubt.KindJoin, Extent: redoubt.Extent{Off: w.Disk.Size}}}
		if err := c.disks.AppendControl(join); err != nil {
			return err
		}
		w.absent = false
	}
	for _, w := range c.work {
		if w.outgrown && !w.absent {
			return errUnfinished
		}
	}
	return c.appendBaseline()
}

// appendBaseline makes the journal's head a recovery point.
func (c *capturer) appendBaseline() error {
	if len(c.authority.identity().Leaving) > 0 {
		if err := c.leaves.tell(); err != nil {
			return err
		}
	}
	w := []redoubt.Write{{Kind: redoubt.KindBaseline}}
	if err := c.disks.AppendControl(w); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.st.LastPoint = w[0].When()
	at := redoubt.Position{Epoch: c.journal.Epoch(), LSN: w[0].LSN}
	if c.unstored = append(c.unstored, cutPoint{at, w[0].When()}); c.first.Epoch != at.Epoch {
		c.first = at
	}
	return nil
}

func (c *capturer) noteOutcome(began time.Time, err error) {
	c.noteScan()
	var pending, unscanned uint64
	for _, w := range c.work {
		pending, unscanned = pending+w.Pending(), unscanned+w.Unscanned()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.st.Pending, c.st.Unscanned, c.st.Err = pending, unscanned, err
	if err == nil || errors.Is(err, errUnfinished) {
		c.began, c.st.LastCut, c.st.Err = began, c.now(), nil
	}
	c.dropStoredLocked()
}

// dropStoredLocked forgets the points that the secondary site has stored.
func (c *capturer) dropStoredLocked() {
	for epoch, acked := c.journal.Epoch(), c.shipped(); len(c.unstored) > 0; c.unstored = c.unstored[1:] {
		if p := c.unstored[0]; p.at.Epoch == epoch && p.at.LSN > acked {
			return
		} else if p.at.Epoch == epoch {
			c.st.NewestStored = p.time
		}
	}
}

// lastPointWaits reports whether the journal ends with a recovery point that is not stored yet.
func (c *capturer) lastPointWaits() bool {
	p, ok := c.unstoredPoint()
	return ok && p.at == c.journal.Head()
}

func (c *capturer) status() CaptureStatus {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.dropStoredLocked()
	st := c.st
	st.Every = c.settings().CaptureEvery
	return st
}
