package export

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io/fs"
	"log/slog"
	"math"
	"math/bits"
	"os"
	"path/filepath"
	"slices"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/slab"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

// Hydration puts blocks of the base into the overlay's data file, but they never become the
// overlay's own. They are a cache:
//
//   - Each copied block has a checksum in path.sums, which every read verifies. A block that fails is
//     read from the base again.
//   - The logs path.copied and path.zeros have the format of the allocation log. They are extended
//     after the data and the checksums are durable.
//   - A log may list a block that has since been evicted, which is then a hole, or one that was
//     overwritten just before a crash, which the journal writes again. So a missing, damaged or
//     outdated file costs only another copy.
//   - Whatever asks what has changed since the recovery point sees only written blocks.
const (
	sumsEnding   = ".sums"
	copiedEnding = ".copied"
	zerosEnding  = ".zeros"
	sumSize      = 4

	// copyWrite is the most blocks in one write. Larger writes create larger folios in the page
	// cache, which make each small write of a client dearer.
	copyWrite = 16
	// evictBlocks is the most blocks that are evicted while writes wait.
	evictBlocks = 4096
)

// localCopy is the files that describe the hydrated blocks of an overlay.
type localCopy struct {
	sums          vfs.File
	copied, zeros *allocLog
	err           error // latched by syncCopy, which alone uses it

	// These are guarded by Overlay.mu.
	freshCopied, freshZeros []blockRun // that the logs do not know yet
	unsynced                uint64     // bytes of freshCopied
	evicted                 bool       // the log lists blocks that are gone
	damaged                 uint64     // blocks that have failed their checksum
}

func (c *localCopy) close() (err error) {
	if c == nil {
		return nil
	}
	for _, l := range []*allocLog{c.copied, c.zeros} {
		if l != nil {
			err = errors.Join(err, l.close())
		}
	}
	return errors.Join(err, c.sums.Close())
}

func hasCopyFiles(fsys vfs.FS, path string) bool {
	_, err := fsys.Stat(path + copiedEnding)
	return err == nil
}

func (o *Overlay) removeCopyFiles() (err error) {
	for _, ending := range []string{zerosEnding, sumsEnding, copiedEnding} {
		if bad := o.data.fs.Remove(o.path + ending); !errors.Is(bad, fs.ErrNotExist) {
			err = errors.Join(err, bad)
		}
	}
	return err
}

// openCopyLog opens or creates a log of hydrated blocks. It replaces one that it cannot parse.
// No checksum verifies a block of zeros, so the log is tied to its export's ID and its own name.
func openCopyLog(fsys vfs.FS, path string) (*allocLog, []blockRun, error) {
	id := filepath.Base(filepath.Dir(path))
	if IsUnstored(id) { // The folder was renamed.
		id = ProductionID(folderEpoch(id))
	}
	name := id + "/" + filepath.Base(path)
	tag := uint64(redoubt.Checksum([]byte(name))) << 32
	var runs []blockRun
	add := func(b logBatch) { runs = append(runs, b.runs...) }
	l, err := openAllocLog(fsys, path, true, progress{}, tag, add)
	if errors.Is(err, errDamaged) || errors.Is(err, redoubt.ErrVersion) {
		if err = fsys.Remove(path); err == nil {
			runs = nil
			l, err = openAllocLog(fsys, path, true, progress{}, tag, add)
		}
	}
	return l, runs, err
}

// openCopy makes the blocks usable that were hydrated before, and allows more. Unless create is
// set, it does nothing if the overlay was never hydrated. Only one goroutine may call it, and the
// other methods of this file except keep, adopt and distrust.
func (o *Overlay) openCopy(create bool) (err error) {
	if o.copy != nil || !create && !hasCopyFiles(o.data.fs, o.path) {
		return nil
	}
	o.syncing.Lock()
	defer o.syncing.Unlock()
	if err := o.check("copy", redoubt.Extent{}); err != nil {
		return err
	}
	sums, err := o.data.fs.OpenFile(o.path+sumsEnding, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	c := &localCopy{sums: o.key.content(sums)} // a checksum would confirm a guess of the content
	var runs [places][]blockRun
	if c.zeros, runs[zeroed], err = openCopyLog(o.data.fs, o.path+zerosEnding); err == nil {
		c.copied, runs[copied], err = openCopyLog(o.data.fs, o.path+copiedEnding)
	}
	if err != nil {
		return errors.Join(err, c.close())
	}
	o.writing.Lock()
	o.mu.Lock()
	o.copy = c
	o.mu.Unlock()
	o.writing.Unlock()
	for _, r := range runs[zeroed] {
		o.mu.Lock()
		for gap, ok := o.blocks.findMissing(r); ok; gap, ok = o.blocks.findMissing(blockRun{gap.end, r.end}) {
			o.blocks.set(gap, zeroed)
		}
		o.mu.Unlock()
	}
	o.restoreCopies(mergeRuns(runs[copied]))
	return nil
}

// restoreCopies marks the blocks of sorted runs as copied, unless they are written or a hole. No copied
// block is all zeros, so a hole means that it was evicted, released or skipped after it was logged.
func (o *Overlay) restoreCopies(runs []blockRun) {
	var data blockRun
	for _, r := range runs {
		for ; r.first < r.end; r.first = data.end {
			if data.end <= r.first {
				var ok bool
				if data, ok = o.data.allocated(r.first); !ok {
					return
				}
			}
			o.mu.Lock()
			o.blocks.move(blockRun{max(r.first, data.first), min(r.end, data.end)}, inBase, copied, nil)
			o.mu.Unlock()
		}
	}
}

// keep is adopt for a client's read, which must not fail or wait for the writes of clients.
func (o *Overlay) keep(p []byte, off, version uint64) {
	if o.writers.Load() == 0 {
		_ = o.adopt(p, off, version) // hydration tries again, and reports the error
	}
}

// adopt stores p, which the base holds at off, where the overlay has nothing yet. It does nothing
// unless the overlay still has the version at which p was read. A failure changes nothing that can be read.
func (o *Overlay) adopt(p []byte, off, version uint64) (err error) {
	end := off + uint64(len(p))
	whole := blockRun{roundUp(off) / overlayBlock, end / overlayBlock}
	if end == o.Size() {
		whole.end = roundUp(end) / overlayBlock
	}
	for err == nil && whole.first < whole.end {
		whole.first, err = o.adoptFirst(p, off, version, whole)
	}
	return err
}

// adoptFirst adopts the first few blocks that are missing in r, and returns where to continue.
func (o *Overlay) adoptFirst(p []byte, off, version uint64, r blockRun) (next uint64, err error) {
	o.writing.Lock()
	defer o.writing.Unlock()
	gap, ok := o.find(inBase, r)
	if err := o.check("copy", redoubt.Extent{}); err != nil || !ok {
		return r.end, err
	}
	if o.copy == nil || o.version.Load() != version {
		return r.end, nil
	}
	p = p[gap.first*overlayBlock-off:]
	zeros, n := isZeros(blockOf(p, 0)), 1
	for gap.first+uint64(n) < gap.end && n < copyWrite && isZeros(blockOf(p, n)) == zeros {
		n++
	}
	if gap.end = gap.first + uint64(n); zeros {
		o.adoptZeros(gap, version)
		return gap.end, nil
	}
	return gap.end, o.store(p[:min(n*overlayBlock, len(p))], gap)
}

var zeroBlock [overlayBlock]byte

func isZeros(block []byte) bool { return bytes.Equal(block, zeroBlock[:len(block)]) }

// store writes p as the copy of r. The caller holds o.writing.
func (o *Overlay) store(p []byte, r blockRun) error {
	if err := o.data.checkStamps(); err != nil { // a write would hide a truncation
		return err
	}
	sums := make([]byte, 0, copyWrite*sumSize)
	for i := range int(r.end - r.first) {
		sums = binary.LittleEndian.AppendUint32(sums, redoubt.Checksum(blockOf(p, i)))
	}
	if _, err := o.copy.sums.WriteAt(sums, int64(r.first*sumSize)); err != nil {
		return err
	}
	if err := o.data.WriteAt(p, r.first*overlayBlock); err != nil {
		return err
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	o.copy.freshCopied = o.blocks.move(r, inBase, copied, o.copy.freshCopied)
	o.copy.unsynced += (r.end - r.first) * overlayBlock
	return nil
}

// adoptZeros is adopt for zeros.
func (o *Overlay) adoptZeros(r blockRun, version uint64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.version.Load() == version {
		o.copy.freshZeros = o.blocks.move(r, inBase, zeroed, o.copy.freshZeros)
	}
}

// distrust forgets the copies that have a bit in bad, which counts blocks from first on.
func (o *Overlay) distrust(first, bad uint64) {
	o.writing.Lock() // a write that is under way is no damage, and makes its blocks written
	defer o.writing.Unlock()
	o.mu.Lock()
	defer o.mu.Unlock()
	for ; bad != 0; bad &= bad - 1 {
		if b := first + uint64(bits.TrailingZeros64(bad)); o.blocks.at(b) == copied {
			o.blocks.set(blockRun{b, b + 1}, inBase)
			o.copy.damaged++
		}
	}
}

// takeDamage returns how many copied blocks have failed their checksum since the last call.
func (o *Overlay) takeDamage() (blocks uint64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.copy != nil {
		blocks, o.copy.damaged = o.copy.damaged, 0
	}
	return blocks
}

// syncCopy makes the hydrated blocks durable, if at least that many bytes are not.
func (o *Overlay) syncCopy(least uint64) error {
	c := o.copy
	if c == nil {
		return nil
	}
	o.mu.RLock()
	runs := len(c.freshCopied) + len(c.freshZeros)
	due := (runs > 0 || c.evicted) && max(c.unsynced, uint64(runs)*overlayBlock) >= least
	o.mu.RUnlock()
	if !due {
		return c.err
	}
	o.syncing.Lock()
	defer o.syncing.Unlock()
	o.mu.Lock()
	copies, zeros, evicted, err := c.freshCopied, c.freshZeros, c.evicted, errors.Join(o.err, c.err)
	c.freshCopied, c.freshZeros, c.unsynced, c.evicted = nil, nil, 0, false
	o.mu.Unlock()
	if err != nil {
		return err
	}
	if evicted {
		copies = o.runsAt(copied)
	}
	if err := o.data.Sync(); err != nil { // the system reports it once, and it may concern written blocks
		return o.latch(err)
	}
	err = c.sums.Sync()
	if err == nil && evicted {
		err = c.copied.clear()
	}
	if err == nil {
		err = c.copied.append(slices.Clone(copies))
	}
	if err == nil {
		copies, err = nil, c.zeros.append(slices.Clone(zeros))
	}
	if vfs.CanRetry(err) {
		o.mu.Lock()
		defer o.mu.Unlock()
		c.freshCopied, c.freshZeros = append(c.freshCopied, copies...), append(c.freshZeros, zeros...)
		return err
	}
	if err != nil {
		c.err = &redoubt.Error{Op: "record the copied blocks of", Object: o.data.Name(), Err: err,
			Hint: "the disks stay usable; to continue the copy, free up space or repair the file system, then restart redoubtd"}
	}
	return c.err
}

func (o *Overlay) runsAt(p place) (runs []blockRun) {
	for r, ok := o.find(p, blockRun{0, allocMaxBlock}); ok; r, ok = o.find(p, blockRun{r.end, allocMaxBlock}) {
		runs = append(runs, r)
	}
	return runs
}

// evict gives the space of about n bytes of copied blocks back, or of all if there are fewer.
// With readFirst, it stops at blocks that the base cannot supply.
func (o *Overlay) evict(n uint64, readFirst bool) (freed uint64, err error) {
	for r, ok := o.find(copied, blockRun{0, allocMaxBlock}); ok && freed < n; r, ok = o.find(copied, blockRun{r.end, allocMaxBlock}) {
		r.end = min(r.end, r.first+evictBlocks)
		if readFirst {
			if err := o.tryBase(r); err != nil {
				return freed, err
			}
		}
		if err := o.evictRun(r); err != nil {
			return freed, err
		}
		freed += (r.end - r.first) * overlayBlock
	}
	return freed, nil
}

// tryBase reads blocks from the base's shards.
func (o *Overlay) tryBase(r blockRun) error {
	base, _ := o.currentBase()
	if kept, ok := base.(keptBase); ok { // A kept copy may be deleted at any time.
		base = kept.viewDisk
	}
	buf := slab.Get(regionBlocks * overlayBlock)
	defer slab.Put(buf)
	for off, end := r.first*overlayBlock, min(r.end*overlayBlock, o.Size()); off < end; off += uint64(len(buf)) {
		if err := base.(hydrationBase).ReadThrough(buf[:min(uint64(len(buf)), end-off)], off); err != nil {
			return err
		}
	}
	return nil
}

// evictRun leaves the checksums alone, so a read that is under way finds a mismatch and starts again.
func (o *Overlay) evictRun(r blockRun) error {
	o.writing.Lock()
	defer o.writing.Unlock()
	if err := o.check("evict", redoubt.Extent{}); err != nil {
		return err
	}
	for part, ok := o.find(copied, r); ok; part, ok = o.find(copied, r) { // a client may have written since
		if err := o.data.Punch(redoubt.Extent{Off: part.first * overlayBlock, Len: (part.end - part.first) * overlayBlock}); err != nil {
			return err
		}
		o.mu.Lock()
		o.blocks.set(part, inBase)
		o.copy.evicted = true
		o.mu.Unlock()
	}
	return nil
}

// discardCopies frees the space of what was hydrated earlier, since nothing would evict it later.
func discardCopies(overlays []*Overlay, log *slog.Logger) {
	for _, o := range overlays {
		err := o.openCopy(false)
		if err == nil && o.copy != nil {
			if _, err = o.evict(math.MaxUint64, false); err == nil {
				err = o.removeCopyFiles()
			}
		}
		if err != nil {
			log.Warn("cannot free the space of an export's copied blocks", "file", o.data.Name(), "err", err)
		}
	}
}

// discardClosedCopies is discardCopies for the closed instance in dir. It needs no key, because it
// only frees whole blocks.
func discardClosedCopies(dir string, disks []redoubt.Disk, log *slog.Logger) {
	for _, d := range disks {
		if path := overlayPath(dir, d.ID); hasCopyFiles(vfs.OS, path) {
			if o, err := openOverlay(vfs.OS, path, nil, d.Size, false, nil, fileKey{}); err == nil { // damaged files stay as they are
				discardCopies([]*Overlay{o}, log)
				_ = o.Close() // nothing was written
			}
		}
	}
}
