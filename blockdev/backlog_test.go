package blockdev

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"os"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/seeded"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

// byHand are options under which only the test, or who waits, runs the applier.
var byHand = GroupOptions{ApplyInterval: time.Hour, SyncInterval: time.Hour}

func noError(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// openByHand opens the group without its loops: the test is applier and syncer.
func (r *rig) openByHand(t *testing.T) {
	t.Helper()
	r.open(t)
	r.g.abandon()
	r.g.closed, r.g.stop = false, make(chan struct{})
}

// burst fills the first disk with b, and lets a round defer that.
func (r *rig) burst(t *testing.T, b byte) []byte {
	t.Helper()
	p := bytes.Repeat([]byte{b}, len(r.disks[0].now))
	noError(t, r.g.Volumes()[0].Write(p, 0, false), r.g.round())
	if s := r.g.Stats(); s.BacklogBytes < int64(len(p)) || s.MemoryBytes > 64<<10 {
		t.Fatalf("backlog of %d bytes, %d in memory", s.BacklogBytes, s.MemoryBytes)
	}
	return p
}

// tapFS calls tap, once it is set, after each read of more than a batch's head.
type tapFS struct {
	vfs.FS
	tap atomic.Pointer[func([]byte)]
}

type tapFile struct {
	vfs.File
	fs *tapFS
}

func (fs *tapFS) OpenFile(name string, flag int, perm os.FileMode) (vfs.File, error) {
	f, err := fs.FS.OpenFile(name, flag, perm)
	return tapFile{f, fs}, err
}

func (f tapFile) ReadAt(p []byte, off int64) (int, error) {
	n, err := f.File.ReadAt(p, off)
	if tap := f.fs.tap.Load(); tap != nil && n > 4096 {
		(*tap)(p)
	}
	return n, err
}

func tappedRig(t *testing.T) (*rig, *tapFS) {
	fs := new(tapFS)
	r := &rig{fs: vfs.NewMem(), o: byHand, disks: []*memBacking{newMemBacking(4<<20, nil)}, over: func(m vfs.FS) vfs.FS { fs.FS = m; return fs }}
	r.open(t)
	return r, fs
}

// Rounds that defer and that do not, strides, syncs, kills and power cuts in any order.
func TestBacklogModel(t *testing.T) {
	const size = 1 << 20
	rng := rand.New(rand.NewPCG(seeded.Seed(t), 0))
	o := byHand
	o.BacklogBytes, o.LargeWrite = 256<<10, 1024
	tally := new(directTally)
	r := &rig{fs: vfs.NewMem(), o: o, disks: []*memBacking{newMemBacking(size, nil)}, wrap: tally.wrap}
	r.openByHand(t)
	want, deferred := make([]byte, size), 0
	for i := range 3000 {
		v, n := r.g.Volumes()[0], 512*(1+rng.Uint64N(1<<rng.IntN(7)))
		e := redoubt.Extent{Off: rng.Uint64N(size - n), Len: n}
		if page := uint64(os.Getpagesize()); i%3 == 0 { // whole pages may go past the cache
			e = redoubt.Extent{Off: e.Off / page * page, Len: (n + page - 1) / page * page}
		}
		part := want[e.Off:e.End()]
		switch k := rng.IntN(400); {
		case k < 300:
			for x := range part {
				part[x] = byte(i + x/7)
			}
			noError(t, v.Write(part, e.Off, false))
		case k < 330:
			clear(part)
			noError(t, v.Zero(e, k%2 == 0, false))
		case k < 360:
			if k%4 == 0 {
				r.g.pace.until = 0
			}
			noError(t, r.g.round())
		case k < 385:
			noError(t, r.g.destage())
		case k < 398:
			noError(t, r.g.syncBackings())
		default:
			noError(t, v.Flush(background))
			r.kill()
			if k == 399 {
				r.fs, r.disks[0] = r.fs.Crash(rng), r.disks[0].after(rng)
			}
			r.openByHand(t)
		}
		if i%16 == 0 {
			deferred += len(r.g.backlog.records)
			if got := content(t, r.g.Volumes()[0]); !bytes.Equal(got, want) {
				t.Fatalf("step %d: %s", i, differ(got, want))
			}
		}
	}
	r.kill()
	r.open(t)
	r.close(t)
	if d := differ(r.disks[0].stable, want); d != "" || deferred == 0 || tally.written.Load() == 0 {
		t.Errorf("after a clean stop: %s; %d records were seen deferred, %d direct writes", d, deferred, tally.written.Load())
	}
}

func TestWhatIsOverwrittenInTheBacklogIsNotApplied(t *testing.T) {
	r := newRig(t, byHand, nil, 2<<20)
	defer r.close(t)
	r.burst(t, 1)
	want := r.burst(t, 2)
	noError(t, r.g.Drain(background))
	if s := r.g.Stats(); s.Disks[0].AppliedBytes != 2<<20 || s.Lag != (Lag{}) || s.Disks[0].Pieces != 0 || !bytes.Equal(r.disks[0].stable, want) {
		t.Errorf("%d bytes applied, %d pieces, lag %+v", s.Disks[0].AppliedBytes, s.Disks[0].Pieces, s.Lag)
	}
}

// The first copy and comparisons skip holes.
func TestTheBacklogIsNoHole(t *testing.T) {
	r := &rig{fs: vfs.NewMem(), o: byHand, disks: []*memBacking{newMemBacking(1<<20, nil)}, wrap: func(b *memBacking) Backing { return mapped{b} }}
	r.open(t)
	defer r.close(t)
	r.burst(t, 1)
	if e, ok := r.g.NextData(1, 4096); !ok || e.Off != 4096 {
		t.Errorf("next data: %s, %v", e, ok)
	}
}

func TestResetAppliesTheBacklog(t *testing.T) {
	r := newRig(t, byHand, nil, 1<<20)
	defer r.close(t)
	want := r.burst(t, 1)
	noError(t, r.g.Reset(background, redoubt.Position{Epoch: 2, LSN: 1}))
	if d := differ(r.disks[0].stable, want); d != "" {
		t.Error(d)
	}
	r.burst(t, 2)
}

func TestWritersDoNotWaitForTheBacklogOfAReset(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, fs := tappedRig(t)
		defer r.close(t)
		want, resume, done := r.burst(t, 1), make(chan struct{}), make(chan error, 2)
		fs.tap.Store(new(func([]byte) { fs.tap.Store(nil); <-resume }))
		go func() { done <- r.g.Reset(background, redoubt.Position{Epoch: 2, LSN: 1}) }()
		synctest.Wait()
		clear(want[:512])
		go func() { done <- r.g.Volumes()[0].Write(want[:512], 0, false) }()
		synctest.Wait()
		if len(done) != 1 {
			t.Error("a write waits while the backlog is destaged")
		}
		close(resume)
		noError(t, <-done, <-done)
		if d := differ(r.disks[0].stable, want); d != "" {
			t.Error(d)
		}
	})
}

func TestDamageInTheBacklogIsNeverServedOrApplied(t *testing.T) {
	r, fs := tappedRig(t)
	defer r.close(t)
	r.burst(t, 1)
	fs.tap.Store(new(func(p []byte) { p[100] ^= 1 }))
	for _, n := range []int{512, redoubt.MaxWriteData} {
		if err := r.g.ReadCurrent(1, make([]byte, n), 0); !errors.Is(err, redoubt.ErrCorrupt) {
			t.Errorf("read of %d bytes: %v", n, err)
		}
	}
	if err := r.g.Drain(background); !errors.Is(err, redoubt.ErrCorrupt) || r.j.Applied() != 0 || r.disks[0].now[0] != 0 {
		t.Errorf("drain: %v, applied %d", err, r.j.Applied())
	}
}

// A read that has found pieces in several segments stands at the first of them.
func TestAReadKeepsItsSegments(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, fs := tappedRig(t)
		defer r.close(t)
		want, resume, done := r.burst(t, 1), make(chan struct{}), make(chan error)
		fs.tap.Store(new(func([]byte) { fs.tap.Store(nil); <-resume }))
		got := make([]byte, len(want))
		go func() { done <- r.g.ReadCurrent(1, got, 0) }()
		synctest.Wait()
		go func() { done <- r.g.Drain(background) }()
		synctest.Wait()
		if tail := r.j.Tail(); tail != 1 {
			t.Errorf("the journal begins at %d under a read", tail)
		}
		close(resume)
		noError(t, <-done, <-done)
		if d := differ(got, want); d != "" {
			t.Error(d)
		}
	})
}

// sluggish takes 20 MB a second.
type sluggish struct {
	*memBacking
	unsynced atomic.Int64
}

func (s *sluggish) WriteAt(p []byte, off uint64) error {
	s.unsynced.Add(int64(len(p)))
	return s.memBacking.WriteAt(p, off)
}

func (s *sluggish) Sync() error {
	time.Sleep(time.Duration(s.unsynced.Swap(0) * 50))
	return s.memBacking.Sync()
}

// A writer that is faster than its image is slowed evenly, the journal does not
// look full, and the backlog goes by itself afterwards. The clock is synctest's.
func TestSustainedLoadHasNoCliff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size = 48 << 20
		r := &rig{fs: vfs.NewMem(), o: GroupOptions{MemoryLimit: 4 << 20}, disks: []*memBacking{newMemBacking(size, nil)},
			wrap: func(b *memBacking) Backing { return &sluggish{memBacking: b} }}
		r.open(t)
		defer r.close(t)
		var longest time.Duration
		var fullest int64
		p := make([]byte, 64<<10)
		for off := 0; off < 2*size; off += len(p) {
			began := time.Now()
			noError(t, r.g.Volumes()[0].Write(p, uint64(off%size), false))
			longest, fullest = max(longest, time.Since(began)), max(fullest, r.j.Stats().UsedBytes)
			time.Sleep(100 * time.Microsecond)
		}
		if longest > 10*time.Millisecond || fullest < 32<<20 || fullest >= 48<<20 {
			t.Errorf("a write took %s; %d of 64 MiB were used", longest, fullest>>20)
		}
		time.Sleep(5 * time.Second)
		if s := r.g.Stats(); s.BacklogBytes != 0 {
			t.Errorf("backlog of %d bytes at rest", s.BacklogBytes)
		}
	})
}

// A start writes nothing to the images, unless memory cannot hold even the references.
func TestStartWithManySmallWrites(t *testing.T) {
	const writes = 30_000
	r := newRig(t, byHand, nil, writes*512)
	want := make([]byte, writes*512)
	var ws []redoubt.Write
	for i := range uint64(writes) {
		p := want[i*512:][:512]
		p[i%512] = byte(i) | 1
		ws = r.g.Volumes()[0].split(ws, p, i*512)
	}
	noError(t, r.j.Append(ws))
	for _, memory := range []int64{8 << 20, 4 << 20} {
		r.kill()
		r.o.MemoryLimit = memory
		r.open(t)
		if s := r.g.Stats(); s.MemoryBytes > memory || (s.Disks[0].AppliedBytes > 0) != (memory == 4<<20) {
			t.Errorf("%d of %d bytes of memory, %d applied", s.MemoryBytes, memory, s.Disks[0].AppliedBytes)
		}
		if d := differ(content(t, r.g.Volumes()[0]), want); d != "" {
			t.Error(d)
		}
	}
	r.close(t)
}

func TestNoBacklogGrowsAfterStopDeferring(t *testing.T) {
	r := &rig{fs: vfs.NewMem(), o: byHand, disks: []*memBacking{newMemBacking(1<<20, nil)}}
	r.openByHand(t)
	defer r.kill()
	p := r.burst(t, 1)
	r.g.StopDeferring()
	noError(t, r.g.turn())
	clear(p)
	noError(t, r.g.Volumes()[0].Write(p, 0, false), r.g.round())
	if n := r.g.Stats().BacklogBytes; n != 0 || !bytes.Equal(r.disks[0].now, p) {
		t.Errorf("a backlog of %d bytes, or the backing lacks the last write", n)
	}
}
