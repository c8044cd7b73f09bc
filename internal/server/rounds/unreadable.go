package rounds

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/backoff"
)

const (
	// maxBadBlocks is how many unreadable blocks a server may have. Any more are read errors.
	maxBadBlocks = 256
	// A failing read can stall a disk for seconds, so the time between two retries doubles.
	firstRetry = 30 * time.Second
	lastRetry  = time.Hour
)

// BadBlock is a block with an unreadable sector.
type BadBlock struct {
	Disk   string `json:"disk"`   // the name in the group
	Offset uint64 `json:"offset"` // of the first unreadable sector

	// retry says that the block is read again. It counts as changed in every cut, until the read
	// fails or a cut with its content is saved.
	retry bool
}

func (b BadBlock) extent() redoubt.Extent {
	return redoubt.Extent{Off: b.Offset - b.Offset%blockSize, Len: blockSize}
}

func (b BadBlock) isIn(disk string, e redoubt.Extent) bool {
	return b.Disk == disk && !b.extent().Intersect(e).Empty()
}

// BadBlocks lists the blocks whose content the caller lacks because they could not be read. Cuts skip
// them, and try again after a write to them and from time to time. It is safe for concurrent use.
type BadBlocks struct {
	// Store, if set, keeps the list for Restore. Without it, a restart would forget that the blocks are owed.
	Store func([]byte) error

	mu       sync.Mutex
	list     []BadBlock // the one that has failed last is at the end
	unstored bool
	delay    backoff.Delay
	retryAt  time.Time
}

// Restore takes the list from what Store was last given, which may be nothing.
func (l *BadBlocks) Restore(stored []byte) error {
	if len(stored) == 0 {
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	err := json.Unmarshal(stored, &l.list)
	for i := range l.list {
		l.list[i].retry = true
	}
	return err
}

// List returns the blocks, sorted by disk and offset.
func (l *BadBlocks) List() []BadBlock {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.SortedFunc(slices.Values(l.list), func(a, b BadBlock) int {
		return cmp.Or(cmp.Compare(a.Disk, b.Disk), cmp.Compare(a.Offset, b.Offset))
	})
}

// store calls Store if the list has changed.
func (l *BadBlocks) store() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.unstored || l.Store == nil {
		return nil
	}
	encoded, _ := json.Marshal(l.list) // plain structs always encode
	err := l.Store(encoded)
	l.unstored = err != nil
	return err
}

// add notes a failed read. It returns false if the list is full.
func (l *BadBlocks) add(b BadBlock) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if i := slices.IndexFunc(l.list, func(old BadBlock) bool { return old.isIn(b.Disk, b.extent()) }); i >= 0 {
		l.list = slices.Delete(l.list, i, i+1)
	} else if len(l.list) >= maxBadBlocks {
		return false
	} else {
		l.unstored = true
	}
	if l.retryAt.IsZero() {
		l.delay = backoff.Delay{Min: firstRetry, Max: lastRetry}
	}
	if l.list = append(l.list, b); !time.Now().Before(l.retryAt) {
		l.retryAt = time.Now().Add(l.delay.Next())
	}
	return true
}

// each calls fn for the blocks of a disk in e that are to be read again, or else for those that are skipped.
func (l *BadBlocks) each(disk string, e redoubt.Extent, retry bool, fn func(redoubt.Extent)) {
	for _, b := range l.List() {
		if b.retry == retry && b.isIn(disk, e) {
			fn(b.extent())
		}
	}
}

// retryIf has the blocks read again for which due returns true.
func (l *BadBlocks) retryIf(due func(BadBlock) bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for i, b := range l.list {
		l.list[i].retry = b.retry || due(b)
	}
}

// schedule has one block read again if that is due, and reports whether any is to be read again.
func (l *BadBlocks) schedule() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.list) > 0 && !time.Now().Before(l.retryAt) {
		l.list[0].retry = true
	}
	return slices.ContainsFunc(l.list, func(b BadBlock) bool { return b.retry })
}

// forgetRead removes the blocks that have been read again. The others may be readable by now too.
func (l *BadBlocks) forgetRead() {
	l.mu.Lock()
	defer l.mu.Unlock()
	before := len(l.list)
	if l.list = slices.DeleteFunc(l.list, func(b BadBlock) bool { return b.retry }); len(l.list) < before {
		l.unstored, l.retryAt = true, time.Time{}
	}
}

// retryBadBlocks makes the blocks that are to be read again changes of the cut.
func (c *cut) retryBadBlocks() {
	bad := &c.machine.Bad
	bad.schedule()
	bad.retryIf(func(b BadBlock) bool { return c.views[b.Disk] == nil || !c.views[b.Disk].known }) // a write may have been missed
	for name, v := range c.views {
		bad.each(name, redoubt.Extent{Len: v.Size()}, true, func(e redoubt.Extent) { c.noteWrite(name, e) })
	}
}

// Unreadable implements capture.DamagedView.
func (v *view) Unreadable(e redoubt.Extent, fn func(redoubt.Extent)) {
	v.bad.each(v.disk.Name, e, false, func(block redoubt.Extent) { fn(block.Intersect(e)) })
}

// readAround fills p with the whole blocks e, and with zeros for the unreadable ones.
func (v *view) readAround(p []byte, e redoubt.Extent) (err error) {
	next := e.Off
	readUpTo := func(end uint64) {
		if err == nil && next < end {
			err = v.readRun(p[next-e.Off:end-e.Off], next)
		}
	}
	v.Unreadable(e, func(bad redoubt.Extent) {
		readUpTo(bad.Off)
		clear(p[bad.Off-e.Off:][:bad.Len])
		next = bad.End()
	})
	readUpTo(e.End())
	if err != nil {
		return &redoubt.Error{Op: "read disk", Object: v.disk.Name, Err: err,
			Hint: "check device " + v.disk.Device + " and the kernel's log on the server; replace the disk, or leave it out with redoubt server protect --exclude"}
	}
	return nil
}

// isMediumError reports whether a bad sector can be the cause of err. Many drivers report one as EIO.
func isMediumError(err error) bool {
	return errors.Is(err, unix.EIO) || errors.Is(err, unix.ENODATA) || errors.Is(err, unix.EILSEQ)
}

// readRun reads blocks that are not known to be bad. If that fails, it reads them one by one.
func (v *view) readRun(p []byte, off uint64) error {
	_, err := v.device.ReadAt(p, int64(off))
	switch {
	case !isMediumError(err):
		return err
	case len(p) <= blockSize:
		return v.findBadSector(p, off, err)
	}
	for block := range slices.Chunk(p, blockSize) {
		if err := v.readRun(block, off); err != nil {
			return err
		}
		off += blockSize
	}
	return nil
}

// findBadSector reads a block again that has failed with cause. A sector is bad only if it fails both before
// and after a read elsewhere has succeeded. That rules out a disk that is gone, even for a moment.
func (v *view) findBadSector(block []byte, off uint64, cause error) error {
	sector := uint64(max(v.disk.Sector, redoubt.SectorSize))
	readable := func(at uint64) bool {
		_, err := v.device.ReadAt(block[:sector], int64(at-at%blockSize))
		return err == nil
	}
	if !slices.ContainsFunc([]uint64{v.Size() / 2, v.Size() / 4, 0}, readable) {
		return fmt.Errorf("the whole disk has failed: %w", cause)
	}
	for p := range slices.Chunk(block, int(sector)) {
		_, err := v.device.ReadAt(p, int64(off))
		switch {
		case err == nil:
			off += sector
		case !isMediumError(err):
			return err
		case !v.bad.add(BadBlock{Disk: v.disk.Name, Offset: off}):
			return fmt.Errorf("more than %d blocks are unreadable: %w", maxBadBlocks, err)
		default:
			clear(block)
			return nil
		}
	}
	return nil
}
