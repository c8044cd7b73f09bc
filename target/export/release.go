package export

import (
	"bytes"
	"cmp"
	"context"
	"errors"

	"golang.org/x/sync/errgroup"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/slab"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

// A production's writes are also stored in the history. So when the node is short of space, written
// blocks are released: the overlay gets a newer recovery point as its base, and frees those blocks.
//
//  1. Some written blocks are chosen as idle. A write to one makes it ordinary again.
//  2. A point that has every write that has reached the overlay by then becomes the base.
//  3. The idle blocks are compared with it. Those that differ stay.
//  4. A new allocation log takes the old one's place. It omits the idle blocks, and names the point.
//  5. The blocks that are still idle are freed.
//
// The invariant is that a block which the log omits has had no write between the log's point and the
// journal's applied LSN. So that point, or any later one, can be the base after a restart, and none has
// to be pinned. It may show writes that have not been applied, but the journal covers those.
//
// Only one goroutine may call the methods in this file.

const (
	parallelComparisons = 8
	// longLog is the bytes of an allocation log that are never worth replacing it.
	longLog = 16 << 20
)

// chooseIdle is step 1. It chooses about n bytes of blocks that take space, from a block on and around
// the disk's end, and returns where to continue the next time.
func (o *Overlay) chooseIdle(from, n uint64) (next, chosen uint64) {
	o.mu.Lock()
	end := o.blocks.blocks
	o.idle = newBlockMap(end)
	o.mu.Unlock()
	for _, rest := range []blockRun{{from, end}, {0, from}} {
		for r, ok := o.data.allocated(rest.first); ok && r.first < rest.end; r, ok = o.data.allocated(rest.first) {
			for r.end = min(r.end, rest.end); r.first < r.end; r.first += evictBlocks {
				if chosen >= n {
					return r.first, chosen
				}
				chosen = o.markIdle(blockRun{r.first, min(r.end, r.first+evictBlocks)})
			}
			rest.first = r.end
		}
	}
	return 0, chosen
}

// markIdle makes the written blocks of r idle, and returns how many bytes are idle in all.
func (o *Overlay) markIdle(r blockRun) uint64 {
	o.mu.Lock()
	defer o.mu.Unlock()
	for own, ok := o.blocks.find(written, r); ok; own, ok = o.blocks.find(written, blockRun{own.end, r.end}) {
		o.idle.set(own, written)
	}
	for _, b := range o.blocks.partialIn(r) {
		o.idle.set(blockRun{b, b + 1}, inBase)
	}
	return o.idle.count[written] * overlayBlock
}

// nextIdle returns the first idle blocks at or after a block, at most evictBlocks of them.
func (o *Overlay) nextIdle(from uint64) (blockRun, bool) {
	o.mu.RLock()
	defer o.mu.RUnlock()
	r, ok := o.idle.find(written, blockRun{from, allocMaxBlock})
	r.end = min(r.end, r.first+evictBlocks)
	return r, ok
}

// endRelease follows chooseIdle, however far the release has come.
func (o *Overlay) endRelease() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.idle = nil
}

// claimIdle makes all idle blocks ordinary again, and has the next Sync add them to the log.
func (o *Overlay) claimIdle() {
	o.mu.Lock()
	defer o.mu.Unlock()
	for r, ok := o.idle.find(written, blockRun{0, allocMaxBlock}); ok; r, ok = o.idle.find(written, blockRun{r.end, allocMaxBlock}) {
		o.claimLocked(r)
	}
}

// setBase is step 2. Reads of the old base may fail from now on.
func (o *Overlay) setBase(base Base) {
	o.writing.Lock()
	defer o.writing.Unlock()
	o.mu.Lock()
	defer o.mu.Unlock()
	o.base = base
	o.version.Add(1)
}

// release is steps 3 to 5. read reads the base, which has the writes up to lsn. Once enough returns
// true, the blocks that have not been compared stay.
func (o *Overlay) release(read func(p []byte, off uint64) error, lsn redoubt.LSN, enough func() bool) (freed uint64, err error) {
	comparing, failed := errgroup.WithContext(context.Background())
	comparing.SetLimit(parallelComparisons)
	for r, ok := o.nextIdle(0); ok && failed.Err() == nil; r, ok = o.nextIdle(r.end) {
		if enough() {
			o.mu.Lock()
			o.idle.set(blockRun{r.first, allocMaxBlock}, inBase)
			o.mu.Unlock()
			break
		}
		r.end = min(r.end, r.first+regionBlocks)
		comparing.Go(func() error { return o.keepDiffering(read, r) })
	}
	if err := comparing.Wait(); err != nil {
		return 0, err
	}
	if _, ok := o.nextIdle(0); !ok {
		return 0, nil
	}
	defer o.claimIdle() // in case of an error
	if err := o.replaceLog(lsn); err != nil {
		return 0, err
	}
	for r, ok := o.nextIdle(0); ok; r, ok = o.nextIdle(r.first) {
		n, err := o.free(blockRun{r.first, r.first + evictBlocks})
		if freed += n; err != nil {
			return freed, err
		}
	}
	return freed, nil
}

func (o *Overlay) keepDiffering(read func(p []byte, off uint64) error, r blockRun) error {
	off := r.first * overlayBlock
	n := int(min(r.end*overlayBlock, o.Size()) - off)
	here, there := slab.Get(n), slab.Get(n)
	defer slab.Put(here)
	defer slab.Put(there)
	err := read(there, off)
	if redoubt.IsLost(err) || errors.Is(err, redoubt.ErrCorrupt) { // These blocks may be the only copy, and the others can still go.
		o.claim(redoubt.Extent{Off: off, Len: uint64(n)})
		return nil
	}
	if err := cmp.Or(err, o.data.ReadAt(here, off)); err != nil {
		return err
	}
	for i := range int(r.end - r.first) {
		if !bytes.Equal(blockOf(here, i), blockOf(there, i)) {
			o.claim(redoubt.Extent{Off: off + uint64(i)*overlayBlock, Len: overlayBlock})
		}
	}
	return nil
}

// replaceLog is step 4.
func (o *Overlay) replaceLog(base redoubt.LSN) error {
	o.syncing.Lock()
	defer o.syncing.Unlock()
	if err := o.check("release", redoubt.Extent{}); err != nil {
		return err
	}
	if err := o.forgetOldZeros(); err != nil {
		return err
	}
	o.mu.Lock()
	fresh := o.blocks.fresh // They may include idle blocks. The next Sync adds what is claimed from here on.
	o.blocks.fresh = nil
	o.mu.Unlock()
	content := o.appendOrdinary(logOrigin{o.log.number + 1, max(base, o.log.base)}.header())
	if err := o.data.Sync(); err != nil {
		return o.latch(err)
	}
	o.replacing.Lock()
	defer o.replacing.Unlock()
	next, err := o.log.replace(o.data.fs, content)
	if err != nil {
		o.mu.Lock()
		o.blocks.fresh = append(o.blocks.fresh, fresh...)
		o.mu.Unlock()
		return o.latch(err)
	}
	_ = o.log.close() // It was synced, and is gone.
	if o.log = next; o.ledger == nil {
		return nil
	}
	if err := o.ledger.store(progress{o.synced, next.end, next.number}); err != nil {
		return o.latch(err)
	}
	return nil
}

// appendOrdinary appends to a log the written blocks that are not idle.
func (o *Overlay) appendOrdinary(log []byte) []byte {
	var runs []blockRun
	for first := uint64(0); first*overlayBlock < o.Size(); first, runs = first+pageBlocks, runs[:0] {
		o.mu.RLock()
		for r, ok := o.blocks.find(written, blockRun{first, first + pageBlocks}); ok; r, ok = o.blocks.find(written, blockRun{r.end, first + pageBlocks}) {
			for part, ok := o.idle.find(inBase, r); ok; part, ok = o.idle.find(inBase, blockRun{part.end, r.end}) {
				runs = append(runs, part)
			}
		}
		o.mu.RUnlock()
		log = appendPage(log, first, runs)
	}
	return withPartial(log, o.partialBlocks())
}

// shortenLog replaces a log that is much longer than it need be. Scattered writes add 16 bytes each,
// and a restart reads all of them.
func (o *Overlay) shortenLog() error {
	if o.logSize() < longLog+2*o.Size()/overlayBlock/8 {
		return nil
	}
	return o.rewriteLog()
}

// rewriteLog replaces the log without releasing anything.
func (o *Overlay) rewriteLog() error {
	o.chooseIdle(0, 0)
	defer o.endRelease()
	return o.replaceLog(0)
}

// forgetOldZeros removes the written blocks from the log of zeros, which only the allocation log has
// overridden so far. Copied blocks need no such care, because they have checksums. The caller holds o.syncing.
func (o *Overlay) forgetOldZeros() error {
	if o.copy == nil {
		return o.removeCopyFiles() // The new log's sync of the directory makes that durable.
	}
	if o.copy.err != nil {
		return o.copy.err
	}
	o.mu.Lock()
	o.copy.freshZeros, o.copy.evicted = nil, true
	o.mu.Unlock()
	if err := o.copy.zeros.clear(); err != nil {
		return o.latch(err)
	}
	if err := o.copy.zeros.f.Sync(); err != nil {
		return o.latch(err)
	}
	err := o.copy.zeros.append(o.runsAt(zeroed))
	if err != nil && !vfs.CanRetry(err) {
		return o.latch(err)
	}
	return nil // Without the log, hydration finds the zeros again after a restart.
}

// free is step 5, for the blocks of r.
func (o *Overlay) free(r blockRun) (freed uint64, err error) {
	o.writing.Lock()
	defer o.writing.Unlock()
	o.mu.Lock()
	for _, run := range o.idle.move(r, written, inBase, nil) {
		o.blocks.set(run, inBase)
		freed += (run.end - run.first) * overlayBlock
	}
	o.version.Add(1)
	o.mu.Unlock()
	return freed, o.punchUnused(r)
}

// punchUnused frees the space of the blocks in r that are only in the base. The caller holds o.writing.
func (o *Overlay) punchUnused(r blockRun) error {
	if err := o.check("release", redoubt.Extent{}); err != nil {
		return err
	}
	for gap, ok := o.find(inBase, r); ok; gap, ok = o.find(inBase, blockRun{gap.end, r.end}) {
		if err := o.data.Punch(redoubt.Extent{Off: gap.first * overlayBlock, Len: (gap.end - gap.first) * overlayBlock}); err != nil {
			return err
		}
	}
	return nil
}

// freeLeftovers completes a release that a crash has interrupted in step 5.
func (o *Overlay) freeLeftovers(ctx context.Context) (err error) {
	for r, ok := o.data.allocated(0); ok && err == nil; r, ok = o.data.allocated(r.end) {
		for first := r.first; first < r.end && err == nil; first += pageBlocks {
			if first*overlayBlock >= o.Size() {
				return nil
			}
			o.writing.Lock()
			err = cmp.Or(ctx.Err(), o.punchUnused(blockRun{first, min(r.end, first+pageBlocks)}))
			o.writing.Unlock()
		}
	}
	return err
}

func (o *Overlay) logSize() uint64 {
	o.syncing.Lock()
	defer o.syncing.Unlock()
	return uint64(o.log.end)
}
