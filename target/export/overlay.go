package export

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/bell"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/internal/base/waitlock"
)

// overlayBlock is the unit of an Overlay, in bytes. sectors.go describes smaller writes.
const overlayBlock = 4096

// Base is what lies under an Overlay: one disk of a View. Reads are full or fail.
type Base interface {
	ReadAt(p []byte, off uint64) error
}

// Overlay is a blockdev.Backing that keeps its writes in a sparse file over a
// read-only base. Which blocks are its own is remembered in an allocation log,
// which Sync extends after the data is durable: after a crash a block is
// either whole in the file or still the base's, and the journal replays what
// the log does not know.
//
// Reads and writes may run concurrently; two writes of the same bytes need an
// order of the caller's.
type Overlay struct {
	size atomic.Uint64
	data *pieces
	log  *allocLog // replaced with syncing and replacing held
	path string    // of the files, without their endings
	key  fileKey

	// hydrator, if not nil, is told of each read of the base. It is set before the first read.
	hydrator *hydrator
	number   int // among the hydrator's overlays

	ledger *ledger // nil if no journal belongs to the overlay

	stamping sync.Mutex // taken last, and never held during a sync
	syncs    atomic.Uint64
	synced   uint64 // the count of the last sync that has succeeded; guarded by syncing

	// The locks are taken in this order. None is held during a read of the base.
	syncing   waitlock.Mutex // one Sync at a time: the log has one end
	replacing sync.RWMutex
	writing   sync.Mutex // held by who changes the data file

	// version counts the changes of the base, and the releases of blocks. A read that overlaps one
	// may be outdated. It changes with writing and mu held.
	version atomic.Uint64
	// beforeWrite, if set, is told the length of each write, and may wait until there is room.
	beforeWrite atomic.Pointer[func(bytes uint64)]
	// askForBase, if set, reports whether a base with the writes up to an LSN is on its way.
	askForBase atomic.Pointer[func(redoubt.LSN) bool]

	partialAdded bell.Bell
	completing   atomic.Bool // partial blocks are being completed, and the last attempt has succeeded

	writers atomic.Int32 // writes of clients that hold or wait for writing

	mu     sync.RWMutex
	base   Base
	blocks *blockMap
	idle   *blockMap  // written blocks that are to be released, and have not been written since; often nil
	copy   *localCopy // nil until hydration opens it; set with all three locks held
	err    error      // latched: after a failed sync nothing succeeds

	skipLimit redoubt.LSN // the last write that may be skipped; guarded by mu
}

// openOverlay creates missing files only if create is set. If l is not nil, it checks the files
// against the journal, and records every sync there.
func openOverlay(fsys vfs.FS, path string, base Base, size uint64, create bool, l *ledger, key fileKey) (_ *Overlay, err error) {
	var want progress
	if l != nil {
		if want, err = l.load(); err != nil {
			return nil, err
		}
	}
	create = create && want == progress{}
	data, err := openPieces(fsys, path+".data", roundUp(size), create, key)
	if err != nil {
		return nil, err
	}
	if data.oldest.syncs < want.syncs {
		err = damaged(data.Name(), "the data file is truncated or an older copy (it records %d flushes to disk instead of %d)", data.oldest.syncs, want.syncs)
	} else if l != nil && l.journal.Head().LSN < data.newest.lsn {
		err = damaged(data.Name(), "this file, which stores the changes to an opened recovery point, has writes up to LSN %d, but the journal ends at LSN %d, so the journal is an older copy", data.newest.lsn, l.journal.Head().LSN)
	}
	if err != nil {
		return nil, errors.Join(err, data.Close())
	}
	blocks := newBlockMap(roundUp(size) / overlayBlock)
	log, err := openAllocLog(fsys, path+".alloc", create, want, 0, func(b logBatch) {
		for _, r := range b.runs {
			if b.base == 0 {
				blocks.set(r, written)
				blocks.forgetMissing(r)
			} else {
				blocks.skip(r)
			}
		}
		for _, p := range b.partial {
			blocks.setPartial(p)
		}
	})
	if err != nil {
		return nil, errors.Join(err, data.Close())
	}
	o := &Overlay{base: base, data: data, log: log, path: path, key: key, ledger: l, blocks: blocks, partialAdded: bell.New()}
	o.size.Store(size)
	o.syncs.Store(data.newest.syncs)
	o.synced = want.syncs
	if data.oldest.syncs == 0 { // the files are new, or an older version wrote them
		if err := errors.Join(o.removeCopyFiles(), o.sync(nil, logBatch{}, nil)); err != nil {
			return nil, errors.Join(err, o.Close())
		}
	}
	return o, nil
}

func roundUp(n uint64) uint64 { return (n + overlayBlock - 1) / overlayBlock * overlayBlock }

// Size returns the disk's size in bytes.
func (o *Overlay) Size() uint64 { return o.size.Load() }

// find returns the first run of blocks at p within r.
func (o *Overlay) find(p place, r blockRun) (blockRun, bool) {
	o.mu.RLock()
	defer o.mu.RUnlock()
	return o.blocks.find(p, r)
}

// WriteAt puts p at off.
func (o *Overlay) WriteAt(p []byte, off uint64) error {
	return o.change("write", redoubt.Extent{Off: off, Len: uint64(len(p))}, func() error { return o.data.WriteAt(p, off) })
}

// WritevAt puts bufs, at most 1024 of them, one after the other at off.
func (o *Overlay) WritevAt(bufs [][]byte, off uint64) error {
	e := redoubt.Extent{Off: off}
	for _, b := range bufs {
		e.Len += uint64(len(b))
	}
	return o.change("write", e, func() error { return o.data.WritevAt(bufs, e) })
}

// StartWriteBack has the system begin to write what the next Sync will wait for.
func (o *Overlay) StartWriteBack() { o.data.startWriteBack() }

// Zero makes e read as zeros.
func (o *Overlay) Zero(e redoubt.Extent, _ bool) error {
	return o.change("zero", e, func() error { return o.zeroData(e) })
}

// change has write change e in the data file, and makes its blocks the overlay's own.
func (o *Overlay) change(op string, e redoubt.Extent, write func() error) error {
	if err := o.check(op, e); err != nil || e.Empty() {
		return err
	}
	if wait := o.beforeWrite.Load(); wait != nil {
		(*wait)(e.Len)
	}
	if (e.Off|e.Len)%overlayBlock != 0 {
		o.pacePartial()
	}
	for {
		block, done, err := o.tryChange(e, write)
		if done {
			return err
		}
		if err := o.complete(context.Background(), block); err != nil {
			return err
		}
	}
}

// tryChange is not done if e covers only a part of a sector that is missing from a block. A
// blockdev.Group makes no such write.
func (o *Overlay) tryChange(e redoubt.Extent, write func() error) (block uint64, done bool, _ error) {
	o.writers.Add(1)
	defer o.writers.Add(-1)
	o.writing.Lock()
	defer o.writing.Unlock()
	for _, edge := range []uint64{e.Off, e.End()} {
		if edge%overlayBlock == 0 || edge == o.Size() {
			continue
		}
		missing, err := o.ownBlock(edge / overlayBlock)
		if err != nil {
			return 0, true, o.latch(err)
		}
		if edge%redoubt.SectorSize != 0 && missing&(1<<(edge%overlayBlock/redoubt.SectorSize)) != 0 {
			return edge / overlayBlock, false, nil
		}
	}
	if err := write(); err != nil {
		return 0, true, o.latch(err)
	}
	if e.End() == o.Size() {
		e.Len = roundUp(e.End()) - e.Off
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	r := blocksOf(e.Off, e.Len)
	for _, b := range o.blocks.partialIn(r) { // They are written already, and never idle.
		o.blocks.fill(b, sectorsOf(b, e))
	}
	o.claimLocked(r)
	return 0, true, nil
}

func (o *Overlay) zeroData(e redoubt.Extent) error {
	err := o.data.Punch(e)
	if errors.Is(err, unix.EOPNOTSUPP) {
		err = o.writeZeros(e)
	}
	return err
}

func (o *Overlay) writeZeros(e redoubt.Extent) error {
	zeros := make([]byte, min(e.Len, 1<<20))
	for e.Len > 0 {
		n := min(e.Len, uint64(len(zeros)))
		if err := o.data.WriteAt(zeros[:n], e.Off); err != nil {
			return err
		}
		e.Off, e.Len = e.Off+n, e.Len-n
	}
	return nil
}

func (o *Overlay) claim(e redoubt.Extent) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.claimLocked(blocksOf(e.Off, e.Len))
}

func (o *Overlay) claimLocked(r blockRun) {
	for _, b := range o.blocks.partialIn(r) { // The log must not list them as whole.
		o.claimWhole(blockRun{r.first, b})
		r.first = b + 1
	}
	o.claimWhole(r)
}

func (o *Overlay) claimWhole(r blockRun) {
	wasIdle := o.idle != nil && o.idle.set(r, inBase) // then the log may no longer list it
	if o.blocks.set(r, written) || wasIdle {
		o.blocks.fresh = append(o.blocks.fresh, r)
	}
}

// Sync makes everything written so far durable: the data, then the log. After
// a failure nothing succeeds any more, unless a write found the file system full.
func (o *Overlay) Sync() error {
	o.syncing.Lock()
	defer o.syncing.Unlock()
	o.mu.Lock()
	fresh, skips, partial := o.blocks.fresh, o.takeSkips(), o.blocks.takePartial()
	o.blocks.fresh = nil
	err := o.err
	o.mu.Unlock()
	if err != nil {
		return err
	}
	if err := o.data.checkStamps(); err != nil { // a new stamp would hide the damage
		return o.latch(err)
	}
	if err := o.sync(slices.Clone(fresh), skips, partial); err != nil {
		o.mu.Lock()
		o.blocks.fresh = append(o.blocks.fresh, fresh...)
		o.blocks.freshSkips.add(skips.base, skips.runs...)
		for _, p := range partial {
			o.blocks.freshPartial[p.block] = true
		}
		o.mu.Unlock()
		return o.latch(err)
	}
	return nil
}

func (o *Overlay) sync(fresh []blockRun, skips logBatch, partial []partialBlock) error {
	syncs := o.syncs.Add(1)
	if err := o.writeStamp(); err != nil {
		return err
	}
	if err := o.data.Sync(); err != nil {
		return err
	}
	o.synced = syncs
	if err := o.log.append(fresh); err != nil {
		return err
	}
	if err := o.log.appendBatch(skips); err != nil { // They override fresh.
		return err
	}
	if err := o.log.appendPartial(partial); err != nil || o.ledger == nil { // They override both.
		return err
	}
	return o.ledger.store(progress{syncs, o.log.end, o.log.number})
}

// Bytes returns how much the overlay holds, in whole blocks.
func (o *Overlay) Bytes() uint64 {
	o.mu.RLock()
	defer o.mu.RUnlock()
	return (o.blocks.blocks - o.blocks.count[inBase] - uint64(len(o.blocks.missing))) * overlayBlock
}

func (o *Overlay) bytesAt(p place) uint64 {
	o.mu.RLock()
	defer o.mu.RUnlock()
	return o.blocks.count[p] * overlayBlock
}

// Close closes the files without syncing. Hydration may still be running: its calls fail from now on.
func (o *Overlay) Close() error {
	o.syncing.Lock()
	defer o.syncing.Unlock()
	o.writing.Lock()
	defer o.writing.Unlock()
	o.mu.Lock()
	o.err = &redoubt.Error{Op: "use the export's data file", Object: o.data.Name(), Err: redoubt.ErrClosed}
	o.mu.Unlock()
	return errors.Join(o.data.Close(), o.log.close(), o.copy.close())
}

func (o *Overlay) check(op string, e redoubt.Extent) error {
	o.mu.RLock()
	defer o.mu.RUnlock()
	return o.checkLocked(op, e)
}

func (o *Overlay) checkLocked(op string, e redoubt.Extent) error {
	if o.err != nil {
		return o.err
	}
	if !e.Within(o.Size()) {
		return &redoubt.Error{Op: op, Object: e.String(), Err: redoubt.ErrOutOfRange}
	}
	return nil
}

// latch makes every later call fail, unless err only means that the file system is full.
func (o *Overlay) latch(err error) error {
	if vfs.CanRetry(err) {
		return err
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.err == nil {
		o.err = &redoubt.Error{Op: "write the export's data file", Object: o.data.Name(), Err: fmt.Errorf("%w: %w", redoubt.ErrFailed, err),
			Hint: "free up space or repair the file system, then restart redoubtd; the missing writes are replayed from the journal"}
	}
	return o.err
}
