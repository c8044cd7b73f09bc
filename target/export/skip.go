package export

import (
	"errors"
	"time"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
)

// Long sequential writes wait in the journal's backlog. Once the history has them, the overlay can
// skip them: it gets a newer recovery point as its base, and gives their blocks up.
//
// A skip takes the place of a write, and the next Sync makes it durable in the same way. Until then,
// the journal replays the write after a crash. The allocation log records the blocks together with
// the LSN that the base must have, so the invariant of release.go holds. That record also overrides
// what the logs of hydrated blocks said before.
//
// Hydration fetches skipped blocks after the burst, and at once if the history loses redundancy.

const (
	// skipEvery is the least time between two changes of the base.
	skipEvery = 250 * time.Millisecond
	// If the history or the base stands still for skipWait, no write waits for them during skipRest.
	skipWait = 2 * time.Second
	skipRest = time.Minute
)

// WillSkip reports whether Skip would refuse upTo now, but is expected to accept it soon.
func (o *Overlay) WillSkip(upTo redoubt.LSN) bool {
	o.mu.RLock()
	ready := upTo <= o.skipLimit
	o.mu.RUnlock()
	ask := o.askForBase.Load()
	return !ready && ask != nil && (*ask)(upTo)
}

// Skip makes e, which is whole blocks, read from the base, if that has the writes up to upTo.
func (o *Overlay) Skip(e redoubt.Extent, upTo redoubt.LSN) bool {
	o.writing.Lock()
	defer o.writing.Unlock()
	o.mu.Lock()
	ok := upTo <= o.skipLimit && o.idle == nil && o.checkLocked("skip", e) == nil // A release compares blocks without a lock.
	if ok {
		r := blocksOf(e.Off, e.Len)
		o.blocks.skip(r)
		o.blocks.freshSkips.add(upTo, r)
		o.version.Add(1)
	}
	o.mu.Unlock()
	if !ok {
		return false
	}
	if o.hydrator != nil {
		o.hydrator.noteSkip()
	}
	err := o.data.Punch(e) // The hole also makes a hydrated copy fail its checksum.
	if errors.Is(err, unix.EOPNOTSUPP) {
		o.askForBase.Store(nil)
	}
	return err == nil
}

// takeSkips returns the skips that the log does not know, without the blocks that were written
// again. The caller holds o.mu.
func (o *Overlay) takeSkips() logBatch {
	taken := logBatch{base: o.blocks.freshSkips.base}
	for _, r := range mergeRuns(o.blocks.freshSkips.runs) {
		for r.first < r.end {
			p, end := o.blocks.head(r)
			if p != written {
				taken.runs = append(taken.runs, blockRun{r.first, end})
			}
			for _, b := range o.blocks.partialIn(blockRun{r.first, end}) { // Their missing sectors need the new base.
				taken.runs = append(taken.runs, blockRun{b, b + 1})
			}
			r.first = end
		}
	}
	o.blocks.freshSkips = logBatch{}
	return taken
}

// allowSkips tells the overlay that its base has the writes up to lsn. Only the releaser may call it.
func (o *Overlay) allowSkips(lsn redoubt.LSN) error {
	if o.log.number == 0 { // The first log has a version that cannot record skips.
		if err := o.rewriteLog(); err != nil {
			return err
		}
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	o.skipLimit = lsn
	return nil
}

// skipProgress follows how near the history has come to the write that the applier waits for.
type skipProgress struct {
	awaited, reached redoubt.LSN
	since            time.Time // when either last changed
	restUntil        time.Time
}

// moving records the state, and reports whether waiting is still worthwhile.
func (s *skipProgress) moving(awaited, safe redoubt.LSN, now time.Time) bool {
	if reached := min(awaited, safe); awaited != s.awaited || reached != s.reached {
		s.awaited, s.reached, s.since = awaited, reached, now
	} else if now.Sub(s.since) > skipWait {
		s.awaited, s.restUntil = 0, now.Add(skipRest)
	}
	return now.After(s.restUntil)
}

// askForBase reports whether a base with the writes up to lsn is on its way. The applier calls it.
func (r *releaser) askForBase(lsn redoubt.LSN) bool {
	safe := r.p.mirror.safe()
	if !r.p.historySuffices() || !r.progress.moving(lsn, safe, time.Now()) {
		return false
	}
	if safe >= lsn {
		r.baseWanted.Ring()
	}
	return true
}

// historySuffices reports whether production can do without a local copy of what the history has.
// With a standby it depends on the other nodes anyway.
func (p *production) historySuffices() bool {
	return !p.Hydrate && p.mirror.lease.Load() != nil && p.node.protection(p.Group).redundant()
}

// advanceBase makes the newest safe point the base, and lets the overlays skip the writes up to it.
func (r *releaser) advanceBase() error {
	p := r.p
	lsn := p.mirror.safe()
	if !p.historySuffices() { // It comes second, so it covers the segments up to lsn.
		return nil
	}
	if lsn > p.view.Load().Position().LSN {
		if _, err := r.replaceBase(redoubt.Position{Epoch: p.Epoch, LSN: lsn}); err != nil {
			return err
		}
	}
	for _, o := range p.overlays {
		if err := o.allowSkips(lsn); err != nil {
			return err
		}
	}
	return nil
}
