package digest

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"math"
	"sync"
	"sync/atomic"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/compare"
	"github.com/redoubt-dr/redoubt/internal/base/cryptfs"
	"github.com/redoubt-dr/redoubt/internal/base/secret"
)

// Tracker keeps the sums of a group's live disks. It is a compare.Witness, and Since returns its
// compare.Digests. Its methods may be called concurrently.
type Tracker struct {
	dir        string
	cipher     *cryptfs.Cipher // nil unless Encrypt was called
	settle     func()
	part       uint64 // of the file system, which leaves must not use
	generation atomic.Uint32

	// turn is held while entries are read and written. Otherwise a slow reader could store
	// its sum over that of a reader who has seen a later write.
	turn chan struct{}

	mu    sync.Mutex
	disks map[redoubt.DiskID]*trackedDisk
	logs  []*WriteLog
	room  uint64 // for how many more entries the tables may grow
}

// agreement is what is known about a chunk since the daemon last wrote to it.
type agreement byte

const (
	notCompared agreement = iota
	agreed                // the other site had the same sum
	changed               // the sum has changed although the daemon wrote nothing
)

// observation is the decoded form of a Tracker's entry.
type observation struct {
	sum        compare.Sum
	generation uint32
	length     uint32 // of the chunk, which grows with the disk if it is the last
	agreement  agreement
}

func (o observation) entry() entry {
	e := entry{sum: o.sum}
	binary.LittleEndian.PutUint32(e.tag[0:], o.generation)
	binary.LittleEndian.PutUint32(e.tag[4:], o.length)
	e.tag[8] = byte(o.agreement)
	return e
}

// NewTracker returns a tracker without sums that keeps its files in dir, which must not exist.
// settle must return only after every record that was passed to Note is visible to reads.
func NewTracker(dir string, settle func()) *Tracker {
	return &Tracker{dir: dir, settle: settle, part: nodePart, room: math.MaxUint64, turn: make(chan struct{}, 1), disks: map[redoubt.DiskID]*trackedDisk{}}
}

// Encrypt has the stored sums encrypted. It must be called before any other method.
func (t *Tracker) Encrypt(key secret.Key) { t.cipher = cryptfs.NewCipher(key) }

// Note must be called for each record of the journal before a read can see it.
func (t *Tracker) Note(w *redoubt.Write) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if w.Kind == redoubt.KindWrite || w.Kind.Zeroes() || w.Kind == redoubt.KindCopy && len(w.Data) > 0 {
		t.markLocked(w.Disk, w.Extent)
	}
	for _, l := range t.logs {
		l.add(w)
	}
}

// Invalidate must be called after the daemon has changed a range without a record.
func (t *Tracker) Invalidate(d redoubt.DiskID, e redoubt.Extent) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.markLocked(d, e)
}

func (t *Tracker) invalidateChunk(d redoubt.DiskID, chunk uint64) {
	t.Invalidate(d, redoubt.Extent{Off: chunk * compare.ChunkSize, Len: compare.ChunkSize})
}

func (t *Tracker) markLocked(d redoubt.DiskID, e redoubt.Extent) {
	if !e.Empty() {
		t.diskLocked(d).mark(e)
	}
}

func (t *Tracker) diskLocked(d redoubt.DiskID) *trackedDisk {
	k := t.disks[d]
	if k == nil {
		k = &trackedDisk{}
		t.disks[d] = k
	}
	return k
}

// withDisk calls fn with t.mu held.
func (t *Tracker) withDisk(d redoubt.DiskID, fn func(*trackedDisk)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	fn(t.diskLocked(d))
}

// Written reports whether the daemon has written to the chunk since it was last read.
func (t *Tracker) Written(d redoubt.DiskID, chunk uint64) (written bool) {
	t.withDisk(d, func(k *trackedDisk) { written = k.Written.has(chunk) })
	return written
}

// SetGeneration sets the generation of the sums that are read from now on. It must not decrease.
func (t *Tracker) SetGeneration(g uint32) { t.generation.Store(g) }

// Complete notes that a comparison has covered all data of the disks.
func (t *Tracker) Complete(disks []redoubt.Disk) {
	for _, d := range disks {
		t.withDisk(d.ID, func(k *trackedDisk) { k.Complete = true })
	}
}

// get returns the entry of a chunk, whether or not it was written since. The caller has the turn.
func (t *Tracker) get(d redoubt.Disk, chunk uint64) (observation, error) {
	e, err := tableOf(t.dir, d.ID, t.cipher).get(chunk)
	o := observation{e.sum, binary.LittleEndian.Uint32(e.tag[0:]), binary.LittleEndian.Uint32(e.tag[4:]), agreement(e.tag[8])}
	if err == nil && uint64(o.length) != extentOf(d, chunk).Len {
		err = redoubt.ErrOutOfRange
	}
	return o, err
}

// put stores an entry. If that fails, the old one must not be used. The caller has the turn.
func (t *Tracker) put(d redoubt.Disk, chunk uint64, o observation) {
	if !t.reserve(d.ID, chunk) || tableOf(t.dir, d.ID, t.cipher).put(chunk, o.entry()) != nil {
		t.invalidateChunk(d.ID, chunk)
		return
	}
	t.withDisk(d.ID, func(k *trackedDisk) { k.Stored = true })
}

// reserve reports whether a disk's table may be long enough to have the chunk's entry.
func (t *Tracker) reserve(d redoubt.DiskID, chunk uint64) (ok bool) {
	t.withDisk(d, func(k *trackedDisk) {
		more := max(chunk+1, k.reserved) - k.reserved
		if ok = more <= t.room; ok {
			t.room, k.reserved = t.room-more, k.reserved+more
		}
	})
	return ok
}

// current calls fn with the entry of a chunk if the daemon has not written to it since.
func (t *Tracker) current(d redoubt.Disk, chunk uint64, fn func(observation)) {
	t.turn <- struct{}{}
	defer func() { <-t.turn }()
	if o, err := t.get(d, chunk); err == nil && !t.Written(d.ID, chunk) {
		fn(o)
	}
}

// Agree implements compare.Witness.
func (t *Tracker) Agree(d redoubt.Disk, chunk uint64, sum compare.Sum) {
	t.current(d, chunk, func(o observation) {
		if o.sum == sum && o.agreement != agreed {
			o.agreement = agreed
			t.put(d, chunk, o)
		}
	})
}

// Changed implements compare.Witness.
func (t *Tracker) Changed(d redoubt.Disk, chunk uint64) (side compare.Side) {
	t.current(d, chunk, func(o observation) {
		switch o.agreement {
		case changed:
			side = compare.Local
		case agreed:
			side = compare.Remote
		}
	})
	return side
}

// Since returns the digests that were read in the given generation or a later one.
func (t *Tracker) Since(generation uint32) compare.Digests {
	return trusted{Tracker: t, oldest: generation}
}

// Over returns all digests of disks that began as a copy of others. For a chunk that was never read,
// base returns the leaves that it had before the tracker's first write.
func (t *Tracker) Over(base func(d redoubt.Disk, chunk uint64) compare.Leaves) compare.LeafDigests {
	return trusted{Tracker: t, base: base}
}

type trusted struct {
	*Tracker
	oldest uint32
	base   func(d redoubt.Disk, chunk uint64) compare.Leaves // may be nil
}

// Sum implements compare.Digests.
func (t trusted) Sum(d redoubt.Disk, chunk uint64) (sum compare.Sum, ok bool) {
	t.current(d, chunk, func(o observation) { sum, ok = o.sum, o.generation >= t.oldest })
	return sum, ok
}

// Record implements compare.Digests.
func (t *Tracker) Record(ctx context.Context, d redoubt.Disk, from, to uint64, hash func() ([]compare.Sum, error)) error {
	return trusted{Tracker: t}.RecordLeaves(ctx, d, from, to, withoutLeaves(hash))
}

// RecordLeaves implements compare.LeafDigests. It clears the chunks' bits before they are read, so a
// write that the read may have missed leaves its bit set.
func (t trusted) RecordLeaves(ctx context.Context, d redoubt.Disk, from, to uint64, hash func([]compare.Leaves) ([]compare.Sum, error)) error {
	select {
	case t.turn <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	}
	defer func() { <-t.turn }()
	generation, written, complete := t.generation.Load(), make([]bool, to-from), false
	leaves, leavesRead := make([]compare.Leaves, to-from), make([]uint32, to-from)
	t.withDisk(d.ID, func(k *trackedDisk) {
		complete = k.Complete
		for i := range written {
			written[i], leaves[i].Known = k.take(from + uint64(i))
		}
	})
	t.settle()
	for i := range leaves {
		leavesRead[i] = t.loadLeaves(d, from+uint64(i), &leaves[i])
	}
	sums, err := hash(leaves)
	for i := range written {
		chunk := from + uint64(i)
		if err != nil {
			if written[i] {
				t.invalidateChunk(d.ID, chunk)
			}
			continue
		}
		o := observation{sum: sums[i], generation: generation, length: uint32(extentOf(d, chunk).Len)}
		if !leaves[i].Known.Empty() { // A sum is as old as its oldest part.
			o.generation = leavesRead[i]
		}
		if !written[i] {
			o.agreement = t.carryOver(d, chunk, o.sum, complete)
		}
		t.put(d, chunk, o)
		leavesOf(t.dir, d.ID, t.cipher).putLeaves(chunk, o.sum, &leaves[i], o.sum[:], t.part)
	}
	return err
}

// loadLeaves fills l.Sums, removes from l.Known what is not stored, and returns the generation of the
// rest. Leaves are stored with their chunk's sum, and hold while its entry has that sum. The caller
// has the turn.
func (t trusted) loadLeaves(d redoubt.Disk, chunk uint64, l *compare.Leaves) (generation uint32) {
	if l.Known.Empty() {
		return 0
	}
	o, err := t.get(d, chunk)
	switch {
	case errors.Is(err, errAbsent) && t.base != nil:
		base := t.base(d, chunk)
		for k := range l.Known {
			l.Known[k] &= base.Known[k]
		}
		l.Sums = base.Sums
	case err != nil || o.generation < t.oldest:
		l.Known = compare.Mask{}
	case !bytes.Equal(leavesOf(t.dir, d.ID, t.cipher).getLeaves(chunk, l, len(o.sum)), o.sum[:]):
		l.Known = compare.Mask{}
	}
	return o.generation
}

// carryOver returns the agreement of a chunk that the daemon has not written and that now has
// this sum. The caller has the turn.
func (t *Tracker) carryOver(d redoubt.Disk, chunk uint64, sum compare.Sum, complete bool) agreement {
	before, err := t.get(d, chunk)
	if errors.Is(err, errAbsent) && complete {
		before, err = observation{sum: compare.ZeroSum()}, nil
	}
	switch {
	case err != nil:
		return notCompared
	case before.sum != sum:
		return changed
	}
	return before.agreement
}
