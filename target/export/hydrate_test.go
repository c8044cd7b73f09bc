package export

import (
	"bytes"
	"errors"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/seeded"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/timeline"
)

// memBase is a disk in memory whose reads can be made to fail.
type memBase struct {
	b     []byte
	gone  atomic.Bool
	reads atomic.Int64 // bytes by ReadThrough
	stop  func(read int64)
}

func (m *memBase) ReadAt(p []byte, off uint64) error {
	if m.gone.Load() {
		return redoubt.ErrUnavailable
	}
	copy(p, m.b[off:])
	return nil
}

func (m *memBase) ReadThrough(p []byte, off uint64) error {
	if n := m.reads.Add(int64(len(p))); m.stop != nil {
		m.stop(n)
	}
	return m.ReadAt(p, off)
}

// NextData finds data by sectors, so that extents do not fit blocks.
func (m *memBase) NextData(from uint64) (redoubt.Extent, bool, error) {
	if m.gone.Load() {
		return redoubt.Extent{}, false, redoubt.ErrUnavailable
	}
	data := func(at uint64) bool { return len(bytes.Trim(m.b[at:min(at&^511+512, uint64(len(m.b)))], "\x00")) > 0 }
	for ; from < uint64(len(m.b)); from = from&^511 + 512 {
		if data(from) {
			e := redoubt.Extent{Off: from}
			for from < uint64(len(m.b)) && data(from) && e.Len < 64<<10 {
				from = min(from&^511+512, uint64(len(m.b)))
				e.Len = from - e.Off
			}
			return e, true, nil
		}
	}
	return redoubt.Extent{}, false, nil
}

func newMemBase(rng *rand.Rand, size int) *memBase {
	m := &memBase{b: make([]byte, size)}
	for i := 0; i+1024 < size; i += 512 * (1 + rng.IntN(120)) {
		for j := range 512 * (1 + rng.IntN(2)) {
			m.b[i+j] = byte(1 + rng.UintN(255))
		}
	}
	return m
}

// rig is a hydrated overlay on a file system that can lose power.
type rig struct {
	t    *testing.T
	rng  *rand.Rand
	fs   vfs.FS // a *vfs.Mem, unless the test needs real files
	path string
	base *memBase
	o    *Overlay
	h    *hydrator
	free uint64 // bytes, without the copy

	exposed bool // the history lacks redundancy
}

func newRig(t *testing.T, rng *rand.Rand, size int) *rig {
	return newRigOn(t, vfs.NewMem(), "/", rng, size)
}

func newRigOn(t *testing.T, fsys vfs.FS, dir string, rng *rand.Rand, size int) *rig {
	r := &rig{t: t, rng: rng, fs: fsys, path: filepath.Join(dir, "disk"), base: newMemBase(rng, size), free: 1 << 40}
	r.open()
	t.Cleanup(func() {
		r.h.stop()
		r.o.Close()
	})
	return r
}

func (r *rig) open() {
	r.t.Helper()
	if err := r.tryOpen(nil); err != nil {
		r.t.Fatal(err)
	}
}

// cutPower loses a random part of what is not synced. The overlay must then be opened again.
func (r *rig) cutPower() { r.fs = r.fs.(*vfs.Mem).Crash(r.rng) }

func (r *rig) tryOpen(l *ledger) error {
	o, err := openOverlay(r.fs, r.path, r.base, uint64(len(r.base.b)), r.o == nil, l, keyFor(r.t))
	if err != nil {
		return err
	}
	r.o = o
	r.h = newHydrator([]*Overlay{r.o}, hydrateOptions{
		rate: 1 << 40, keepReads: true, slots: make(chan struct{}, 1), requests: func() uint64 { return 0 }, readable: func() bool { return !r.base.gone.Load() },
		spare: func() bool { return false }, exposed: func() bool { return r.exposed },
		space: func() (free, size uint64, err error) { return r.free - r.o.bytesAt(copied), 0, nil },
	}, slog.New(slog.DiscardHandler))
	return errors.Join(r.fs.SyncDir(filepath.Dir(r.path)), r.o.openCopy(true)) // as Instance.openFiles does
}

// completePartial does what an instance does in the background.
func (r *rig) completePartial() {
	r.t.Helper()
	if err := r.o.completeAll(r.t.Context(), nil); err != nil {
		r.t.Fatal(err)
	}
}

// settle does the hydrator's work until it would rest.
func (r *rig) settle() Hydration {
	r.t.Helper()
	r.completePartial()
	for more := true; more; {
		more = r.turn()
	}
	return r.h.status()
}

func (r *rig) turn() (more bool) {
	r.t.Helper()
	more, err := r.h.turn()
	if err != nil {
		r.t.Fatal(err)
	}
	return more
}

// newFullRig returns an automatic copy of a disk without zeros.
func newFullRig(t *testing.T, size int) *rig { return newFullRigOn(t, vfs.NewMem(), "/", size) }

func newFullRigOn(t *testing.T, fsys vfs.FS, dir string, size int) *rig {
	r := newRigOn(t, fsys, dir, rand.New(rand.NewPCG(1, 1)), size)
	_, _ = rand.NewChaCha8([32]byte{}).Read(r.base.b)
	r.h.automatic = true
	return r
}

func (r *rig) check(want []byte) {
	r.t.Helper()
	got := make([]byte, len(want))
	if err := r.o.ReadAt(got, 0); err != nil {
		r.t.Fatal(err)
	}
	if !bytes.Equal(got, want) {
		r.t.Fatal("the disk is not what it should be")
	}
}

func (r *rig) whole() {
	r.t.Helper()
	deadline := time.Now().Add(30 * time.Second)
	for !r.h.status().Complete {
		if time.Now().After(deadline) {
			r.t.Fatalf("not hydrated: %+v", r.h.status())
		}
		time.Sleep(time.Millisecond) // it tells nobody but status
	}
}

func TestHydratedDiskNeedsNoBase(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	r := newRig(t, rng, 9<<20+512)
	r.h.start()
	r.whole()
	r.base.gone.Store(true)
	r.check(r.base.b)
	if s := r.h.status(); s.Done != s.Total || s.Total != uint64(len(r.base.b)) {
		t.Fatalf("status %+v", s)
	}
	// And neither after a crash: all of it was synced.
	r.cutPower()
	r.open()
	r.check(r.base.b)
}

// Clients write while the disk is hydrated, and it dies in the middle, again
// and again: every read is the model's, and what was synced is not read again.
func TestHydrationUnderWritesAndCrashes(t *testing.T) {
	rng := seeded.Rand(t)
	const size = 4 << 20
	r := newRig(t, rng, size)
	want := bytes.Clone(r.base.b)
	for range 4 {
		crash := make(chan struct{})
		limit := r.base.reads.Load() + int64(rng.IntN(size/2))
		var once sync.Once
		h := r.h
		r.base.stop = func(n int64) {
			if n > limit {
				once.Do(func() { close(crash) })
				h.end()
			}
		}
		h.start()
		for range 50 {
			n := 512 * (1 + rng.IntN(40))
			off := rng.IntN((size-n)/512) * 512
			p := want[off : off+n]
			if rng.IntN(4) == 0 {
				clear(p)
				if err := r.o.Zero(redoubt.Extent{Off: uint64(off), Len: uint64(n)}, false); err != nil {
					t.Fatal(err)
				}
			} else {
				for i := range p {
					p[i] = byte(rng.UintN(256))
				}
				if err := r.o.WriteAt(p, uint64(off)); err != nil {
					t.Fatal(err)
				}
			}
		}
		r.check(want)
		if err := r.o.Sync(); err != nil {
			t.Fatal(err)
		}
		h.stop()
		r.cutPower()
		r.open()
		r.check(want)
	}
	r.base.stop = nil
	r.completePartial()
	r.h.start()
	r.whole()
	r.base.gone.Store(true)
	r.check(want)
}

func TestHydrationGoesOnWhereItWas(t *testing.T) {
	r := newRig(t, rand.New(rand.NewPCG(3, 4)), 8<<20)
	r.h.start()
	r.whole()
	first := r.base.reads.Load()
	r.h.stop()
	r.cutPower()
	r.open()
	r.h.start()
	r.whole()
	if again := r.base.reads.Load() - first; again != 0 {
		t.Fatalf("%d bytes were read again", again)
	}
}

// A slow copy is recorded long before it has hydrateSync bytes.
func TestSlowHydrationSurvivesARestart(t *testing.T) {
	r := newFullRig(t, 4*hydrateStep)
	r.turn()
	done := r.h.status().Done
	r.h.synced = time.Now().Add(-hydrateSyncEvery)
	r.turn()
	r.cutPower()
	r.open()
	if kept := r.h.status().Done; done == 0 || kept < done {
		t.Errorf("%d of %d copied bytes were kept", kept, done)
	}
}

// Stale bytes of a crash must not show through zeros that are taken over.
func TestAdoptedZerosAreZeros(t *testing.T) {
	r := newRig(t, rand.New(rand.NewPCG(5, 6)), 1<<20)
	clear(r.base.b)
	if err := r.o.data.WriteAt(bytes.Repeat([]byte{9}, 1<<20), 0); err != nil {
		t.Fatal(err)
	}
	r.h.start()
	r.whole()
	r.check(make([]byte, 1<<20))
}

// What a client wrote between the read of the base and the take-over stays.
func TestAdoptLeavesWrites(t *testing.T) {
	r := newRig(t, rand.New(rand.NewPCG(9, 1)), 4*overlayBlock)
	want := bytes.Clone(r.base.b)
	read := bytes.Clone(r.base.b)
	for i := range overlayBlock + 512 {
		want[overlayBlock+i] = 0xaa
	}
	if err := r.o.WriteAt(want[overlayBlock:2*overlayBlock+512], overlayBlock); err != nil {
		t.Fatal(err)
	}
	if err := r.o.adopt(read, 0, 0); err != nil {
		t.Fatal(err)
	}
	r.check(want)
	r.o.adoptZeros(blockRun{0, 4}, 0)
	r.check(want)
}

func TestHydrationLeavesRoom(t *testing.T) {
	r := newRig(t, rand.New(rand.NewPCG(7, 8)), 1<<20)
	r.free = askedReserve
	if _, err := r.h.turn(); !errors.Is(err, unix.ENOSPC) {
		t.Fatalf("hydration of a full file system: %v", err)
	}
	r.check(r.base.b)
	r.free = 1 << 40
	r.base.gone.Store(true)
	if _, err := r.h.turn(); !errors.Is(err, redoubt.ErrUnavailable) {
		t.Fatalf("hydration without nodes: %v", err)
	}
}

func TestHydrationBeginsWhereClientsRead(t *testing.T) {
	const at = 5<<20 + 3*overlayBlock
	r := newFullRigOn(t, vfs.OS, t.TempDir(), 8<<20)
	if err := r.o.ReadAt(make([]byte, 2*overlayBlock), at+512); err != nil {
		t.Fatal(err)
	}
	r.h.keep(r.h.pending.take()...)
	if got := r.o.runsAt(copied); len(got) != 1 || got[0] != blocksOf(at+overlayBlock, overlayBlock) {
		t.Fatalf("the read left %v, want its one whole block", got)
	}
	for r.o.bytesAt(copied) < 1<<20 {
		r.turn()
	}
	if got := r.o.runsAt(copied); len(got) != 1 || got[0] != blocksOf(5<<20, 1<<20) {
		t.Fatalf("copied %v first, want the region of the read", got)
	}
	p := make([]byte, 5000)
	if r.o.TryReadAt(p, 6<<20-100) {
		t.Error("a read that needs the base did not wait")
	}
	// Not every file system can read without waiting.
	if r.o.data.TryReadAt(p, at+100) && (!r.o.TryReadAt(p, at+1) || !bytes.Equal(p, r.base.b[at+1:][:len(p)])) {
		t.Error("a read of cached blocks had to wait, or is wrong")
	}
}

// The clock is synctest's, so only the base's reads and the hydrator's pauses take time.
func TestHydrationGivesWayAndFinishes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		took := func(load uint64) time.Duration {
			r, began, requests := newFullRig(t, 1<<20), time.Now(), uint64(0)
			r.base.stop = func(int64) { time.Sleep(time.Millisecond) }
			r.h.requests = func() uint64 { requests += load; return requests }
			if s := r.settle(); !s.Complete {
				t.Fatalf("status %+v", s)
			}
			return time.Since(began)
		}
		if idle, busy := took(0), took(1); busy != (1+sweepPause)*idle {
			t.Errorf("the copy took %v without clients and %v with them", idle, busy)
		}
	})
}

func TestAutomaticHydrationUsesOnlySpareRoom(t *testing.T) {
	const size = 8 << 20
	r := newFullRigOn(t, vfs.OS, t.TempDir(), size)
	want := bytes.Clone(r.base.b)
	clear(want[overlayBlock:][:512])
	if err := r.o.WriteAt(want[overlayBlock:][:512], overlayBlock); err != nil {
		t.Fatal(err)
	}
	expect := func(free uint64, least, most uint64) {
		t.Helper()
		r.free = free
		s := r.settle()
		if s.Done < least || s.Done > most || s.Complete != (least == size) || s.Complete == (s.Paused != "") {
			t.Fatalf("with %d bytes free: %+v", free, s)
		}
	}
	expect(leastReserve, overlayBlock, overlayBlock)
	r.check(want)
	expect(leastReserve, overlayBlock, overlayBlock) // the reads were not kept
	expect(leastReserve+hydrateStep+1<<20, 1<<20, 2<<20)
	expect(1<<40, size, size)
	expect(leastReserve/2+size, size, size)
	r.base.gone.Store(true)
	expect(leastReserve/2, size, size) // it is the only copy
	r.base.gone.Store(false)
	expect(leastReserve/2, overlayBlock, overlayBlock)
	if used := r.o.data.spaceUsed(); used > 1<<20 {
		t.Fatalf("the file still takes %d bytes", used)
	}
	r.check(want)
	if err := errors.Join(r.o.Sync(), r.o.Close()); err != nil {
		t.Fatal(err)
	}
	r.open()
	if n := r.o.Bytes(); n != overlayBlock {
		t.Fatalf("after a restart the overlay claims %d bytes", n)
	}
	r.check(want)
}

func TestDamagedCopyIsNeverServed(t *testing.T) {
	overwrite := func(at int64) func(string) error {
		return func(path string) error {
			f, err := os.OpenFile(path, os.O_WRONLY, 0)
			if err != nil {
				return err
			}
			_, err = f.WriteAt(make([]byte, 8), at)
			return errors.Join(err, f.Close())
		}
	}
	r := newFullRigOn(t, vfs.OS, t.TempDir(), 1<<20)
	for _, c := range []struct {
		ending string
		damage func(string) error
	}{{".data", overwrite(70000)}, {sumsEnding, overwrite(40)}, {sumsEnding, os.Remove}, {copiedEnding, overwrite(0)}, {copiedEnding, os.Remove},
		{copiedEnding, func(path string) error { return os.Rename(path, r.path+zerosEnding) }}} {
		r.settle()
		if err := errors.Join(r.o.Close(), c.damage(r.path+c.ending)); err != nil {
			t.Fatal(err)
		}
		r.open()
		if r.o.TryReadAt(make([]byte, 1<<20), 0) {
			t.Fatalf("a damaged %s went unnoticed", c.ending)
		}
		r.check(r.base.b)
		r.settle()
		r.base.gone.Store(true)
		r.check(r.base.b)
		r.base.gone.Store(false)
	}
}

func TestConcurrentReadsAreKept(t *testing.T) {
	r := newFullRig(t, 8<<20)
	var wg sync.WaitGroup
	for i := range uint64(8) {
		wg.Go(func() {
			if err := r.o.ReadAt(make([]byte, 1<<20), i<<20); err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	r.base.gone.Store(true)
	r.check(r.base.b)
}

func TestReadsDuringEviction(t *testing.T) {
	r := newFullRigOn(t, vfs.OS, t.TempDir(), 1<<20)
	done := make(chan error, 1)
	go func() {
		var err error
		for i := 0; i < 200 && err == nil; i++ {
			if err = r.o.adopt(r.base.b, 0, 0); err == nil {
				_, err = r.o.evict(1<<20, false)
			}
		}
		done <- err
	}()
	for got := make([]byte, 1<<20); len(done) == 0; {
		if err := r.o.ReadAt(got, 0); err != nil || !bytes.Equal(got, r.base.b) {
			t.Errorf("a read went wrong: %v", err)
			break
		}
	}
	if err := <-done; err != nil {
		t.Fatal(err)
	}
}

func TestOnlyProductionIsHydratedAutomatically(t *testing.T) {
	s := newOneNode(t)
	s.options.Hydrate = HydrateAuto
	s.stop()
	s.start()
	test, err := s.m.Test(s.Context(), "g", timeline.PointSpec{}, Choices{})
	s.check(err)
	if _, ok := test.Hydration(); ok {
		t.Error("a test failover is hydrated")
	}
	in := s.failOver()
	var h Hydration
	s.until("the copy", func() bool { h, _ = in.Hydration(); return h.Complete || h.Paused != "" })
	if in.Hydrate || in.overlays[0].hasWritten(0, 1<<20) {
		t.Error("the copy counts as asked for, or as a change")
	}
	s.options.Hydrate = HydrateNone
	if _, ok := s.restart().Hydration(); ok || hasCopyFiles(vfs.OS, overlayPath(in.dir, 1)) {
		t.Error("the copy was not turned off")
	}
}

// The journal is replayed, and clients read, before the hydrator's first turn.
func TestCopyIsUsedRightAfterRestart(t *testing.T) {
	s := newOneNode(t)
	s.options.Hydrate = HydrateAuto
	s.stop()
	s.start()
	in := s.failOver()
	var h Hydration
	s.until("the copy", func() bool { h, _ = in.Hydration(); return h.Complete || h.Paused != "" })
	if again, _ := s.restart().Hydration(); again.Done < h.Done {
		t.Errorf("%d bytes are local after a restart, want %d", again.Done, h.Done)
	}
}

// A hydrator may wait long for a slot, while other groups use up the space that it last saw.
func TestReadsAreNotKeptInTheReserve(t *testing.T) {
	r := newFullRig(t, 1<<20)
	if _, err := r.h.checkRoom(); err != nil {
		t.Fatal(err)
	}
	r.free = leastReserve
	r.check(r.base.b)
	if n := r.o.bytesAt(copied); n > 0 {
		t.Fatalf("%d bytes of the reserve were taken", n)
	}
}

// lossyBase has lost one range.
type lossyBase struct {
	*memBase
	lost redoubt.Extent
}

func (b lossyBase) ReadThrough(p []byte, off uint64) error {
	if b.lost.Overlaps(redoubt.Extent{Off: off, Len: uint64(len(p))}) {
		return &redoubt.UnreadableError{Lost: true, Err: redoubt.ErrCorrupt}
	}
	return b.memBase.ReadThrough(p, off)
}

func TestHydrationCopiesAroundLostData(t *testing.T) {
	const size = 1 << 20
	r := newFullRig(t, size)
	r.o.setBase(lossyBase{r.base, redoubt.Extent{Off: 5*overlayBlock + 512, Len: 512}})
	for range size / (64 << 10) * 2 {
		_, err := r.h.turn()
		r.h.note(err)
	}
	if h := r.h.status(); h.Done != size-overlayBlock || !redoubt.IsLost(h.Err) {
		t.Errorf("status %+v", h)
	}
}
