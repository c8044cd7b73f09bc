package journal

import (
	"testing"

	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

// zeroCounter returns a world, and a function that tells how many bytes were written to its
// segment files apart from batches. Headers and footers count a page each.
func zeroCounter(t *testing.T, preallocate bool) (w *world, extra func() int64) {
	fs := &tally{FS: vfs.NewMem(), by: map[string]int64{}}
	w = newWorld(t, 1, fs)
	w.o.MaxBytes, w.o.Preallocate = 4*MinSegmentSize, preallocate
	w.mustOpen()
	t.Cleanup(func() { _ = w.j.Close() })
	return w, func() int64 {
		fs.mu.Lock()
		defer fs.mu.Unlock()
		return fs.plain
	}
}

func TestLargeSyncsWriteNoZeros(t *testing.T) {
	w, extra := zeroCounter(t, false)
	for range 12 {
		w.flushed(zeros(2 * smallSync))
	}
	if n := extra(); n > 8*pageSize {
		t.Errorf("%d bytes were written apart from batches", n)
	}
}

// Few small syncs meet blocks that were never written, and no block is zeroed twice.
func TestSmallSyncsFindWrittenBlocks(t *testing.T) {
	const perSegment = MinSegmentSize / (2 * pageSize)
	for _, preallocate := range []bool{false, true} {
		w, extra := zeroCounter(t, preallocate)
		before, stretches := extra(), 0
		for range 12 * perSegment {
			was := extra()
			w.flushed(zeros(pageSize))
			if extra()-was > 4*pageSize {
				stretches++
			}
			if err := w.j.SetApplied(w.j.Head().LSN); err != nil {
				t.Fatal(err)
			}
		}
		files := int64(w.j.Stats().Files)
		least, most := (files-1)*MinSegmentSize/2, files*MinSegmentSize
		if preallocate {
			least, most = 0, 32*pageSize
		}
		if n := extra() - before; n < least || n > most || stretches > 8 {
			t.Errorf("preallocate %v: %d bytes of zeros in %d stretches, want %d to %d in a few", preallocate, n, stretches, least, most)
		}
	}
}

// Zeros never replace a record, whichever of the unsynced writes a power cut keeps.
func TestPowerCutWithZerosAhead(t *testing.T) {
	mem := vfs.NewMem()
	w := newWorld(t, 1, mem)
	w.mustOpen()
	for range 12 {
		synced := w.last
		for range 30 + w.rng.IntN(60) {
			if err := w.j.Sync(ctx, w.last); err != nil {
				t.Fatal(err)
			}
			synced = w.last
			if err := w.append(2, 2*pageSize); err != nil {
				t.Fatal(err)
			}
		}
		mem = mem.Crash(w.rng)
		_ = w.j.Close() // the old file system fails everything
		w.fs, w.idx = mem, w.idx.afterCrash(w.rng)
		w.mustOpen()
		w.verify(synced)
		w.forget()
	}
	if err := w.j.Close(); err != nil {
		t.Fatal(err)
	}
}
