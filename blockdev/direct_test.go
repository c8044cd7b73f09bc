package blockdev

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"os"
	"sync"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/seeded"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

// directMem is a memBacking that takes direct writes, and holds its caller to their rules.
type directMem struct {
	*memBacking
	*directTally
}

type directTally struct {
	flying, written atomic.Int64
	answer          func() error // to a direct write, if not nil
}

func (d directMem) prefersDirect(redoubt.Extent) bool { return true }

func (d directMem) writeDirect(p []byte, off uint64) error {
	d.flying.Add(1)
	defer d.flying.Add(-1)
	if (uint64(len(p))|off)%uint64(os.Getpagesize()) != 0 {
		return errors.New("a direct write of a part of a page")
	}
	if d.answer != nil {
		if err := d.answer(); err != nil {
			return err
		}
	}
	d.written.Add(1)
	return d.memBacking.WriteAt(p, off)
}

func (d directMem) WriteAt(p []byte, off uint64) error {
	if d.flying.Load() > 0 {
		return errors.New("a write through the cache beside a direct one")
	}
	return d.memBacking.WriteAt(p, off)
}

func (y *directTally) wrap(b *memBacking) Backing { return directMem{b, y} }

func TestDirectWritesThatFail(t *testing.T) {
	for _, c := range []struct{ answer, want error }{{errors.ErrUnsupported, nil}, {unix.EIO, unix.EIO}} {
		var calls atomic.Int64
		tally := &directTally{answer: func() error {
			if calls.Add(1) == 2 {
				return c.answer
			}
			return nil
		}}
		r := &rig{fs: vfs.NewMem(), o: byHand, disks: []*memBacking{newMemBacking(1<<20, nil)}, wrap: tally.wrap}
		r.openByHand(t)
		want := r.burst(t, 1)
		if err := r.g.destage(); !errors.Is(err, c.want) || r.g.backlog.empty() != (err == nil) || calls.Load() != 2 {
			t.Errorf("after %v: %v, %d records left, %d calls", c.answer, err, len(r.g.backlog.records), calls.Load())
		}
		if d := differ(content(t, r.g.Volumes()[0]), want); d != "" {
			t.Errorf("after %v: %s", c.answer, d)
		}
		r.kill()
	}
}

// Their buffers are part of the group's memory, whose limit may change meanwhile.
func TestDirectWritesStayWithinMemory(t *testing.T) {
	tally := new(directTally)
	r := &rig{fs: vfs.NewMem(), o: byHand, disks: []*memBacking{newMemBacking(1<<20, nil)}, wrap: tally.wrap}
	r.openByHand(t)
	defer r.kill()
	tally.answer = func() error {
		if s := r.g.Stats(); s.MemoryBytes < directBatch || s.MemoryBytes > s.MemoryLimit {
			t.Errorf("%d bytes of %d are counted during a direct write", s.MemoryBytes, s.MemoryLimit)
		}
		return nil
	}
	want := r.burst(t, 1)
	var limits sync.WaitGroup
	limits.Go(func() { r.g.SetLimits(64<<20, 0) })
	noError(t, r.g.destage())
	limits.Wait()
	if n := r.g.Stats().MemoryBytes; n != 0 || tally.written.Load() == 0 {
		t.Errorf("%d bytes are held after %d direct writes", n, tally.written.Load())
	}

	r.burst(t, 2)
	for range 3 {
		noError(t, r.g.Volumes()[0].Write(want, 0, false))
	}
	r.g.SetLimits(4<<20, 0)
	tally.written.Store(0)
	if err := r.g.destage(); err != nil || tally.written.Load() != 0 || r.disks[0].now[0] != 2 {
		t.Errorf("without free memory: %v, %d direct writes, the backing has %d", err, tally.written.Load(), r.disks[0].now[0])
	}
}

func TestDamageInTheBacklogIsNotWrittenDirectly(t *testing.T) {
	fs, tally := new(tapFS), new(directTally)
	r := &rig{fs: vfs.NewMem(), o: byHand, disks: []*memBacking{newMemBacking(1<<20, nil)}, wrap: tally.wrap, over: func(m vfs.FS) vfs.FS { fs.FS = m; return fs }}
	r.openByHand(t)
	defer r.kill()
	r.burst(t, 1)
	fs.tap.Store(new(func(p []byte) { p[100] ^= 1 }))
	if err := r.g.destage(); !errors.Is(err, redoubt.ErrCorrupt) || tally.written.Load() != 0 {
		t.Errorf("%v, %d writes", err, tally.written.Load())
	}
}

// everDirect is an Image whose cache is always filled just after it was looked at.
type everDirect struct{ *Image }

func (e everDirect) prefersDirect(redoubt.Extent) bool { return e.openDirect() }

// The kernel's cache must not keep what read-ahead has fetched beside a direct write.
func TestDirectWritesBesideReadAhead(t *testing.T) {
	const size = 4 << 20
	for name, path := range map[string]func(*testing.T) string{
		"file":   func(t *testing.T) string { t.Helper(); return newImage(t, size) },
		"device": func(t *testing.T) string { t.Helper(); return attachLoop(t, newImage(t, size)) },
	} {
		t.Run(name, func(t *testing.T) {
			im, err := OpenImage(path(t), size)
			noError(t, err)
			defer im.Close()
			if !im.openDirect() {
				t.Skip("no direct writes on this file system")
			}
			r := &rig{fs: vfs.NewMem(), o: byHand, disks: []*memBacking{newMemBacking(size, nil)}, wrap: func(*memBacking) Backing { return everDirect{im} }}
			r.openByHand(t)
			defer r.kill()
			defer readAhead(im)()
			rng := rand.New(rand.NewPCG(seeded.Seed(t), 0))
			want := make([]byte, size)
			write := func(b byte, off, n int) {
				copy(want[off:], bytes.Repeat([]byte{b}, n))
				noError(t, r.g.Volumes()[0].Write(want[off:][:n], uint64(off), false))
			}
			for round := range byte(10) {
				for _, block := range rng.Perm(size >> 16) {
					write(1+round, block<<16, 1<<16)
					write(100+round, 512*rng.IntN(size/512), 512) // dirties a page, and may split a record
				}
				noError(t, r.g.round())
				for !r.g.backlog.empty() {
					noError(t, r.g.destage())
				}
				if d := differ(content(t, r.g.Volumes()[0]), want); d != "" {
					t.Fatalf("round %d: %s", round, d)
				}
			}
			if err := im.Sync(); err != nil || !im.openDirect() {
				t.Errorf("sync: %v; direct writes were given up: %v", err, !im.openDirect())
			}
		})
	}
}

// readAhead keeps fetching all of im into the cache until stop is called.
func readAhead(im *Image) (stop func()) {
	var wg sync.WaitGroup
	var over atomic.Bool
	wg.Go(func() {
		for off := uint64(0); !over.Load(); off = (off + 128<<10) % im.Size() {
			im.Prefetch(redoubt.Extent{Off: off, Len: 128 << 10})
		}
	})
	return func() { over.Store(true); wg.Wait() }
}

func TestAnImageGivesUpDirectWritesThatAreRefused(t *testing.T) {
	im, err := OpenImage(attachLoop(t, newImage(t, 1<<20), "--sector-size", "4096"), 0)
	noError(t, err)
	defer im.Close()
	if !im.openDirect() {
		t.Fatal("no direct writes on a device")
	}
	if err := im.writeDirect(make([]byte, 512), 512); !errors.Is(err, errors.ErrUnsupported) || im.openDirect() {
		t.Errorf("%v; it goes on: %v", err, im.openDirect())
	}
}

func TestWhatTheCacheHasIsWrittenThere(t *testing.T) {
	im, err := OpenImage(attachLoop(t, newImage(t, 8<<20)), 0)
	noError(t, err)
	defer im.Close()
	if err := unix.Cachestat(uint(im.fd), &unix.CachestatRange{}, new(unix.Cachestat_t), 0); err != nil {
		t.Skipf("cachestat: %v", err)
	}
	e := redoubt.Extent{Off: 4 << 20, Len: 64 << 10}
	before := im.prefersDirect(e)
	noError(t, im.WriteAt(make([]byte, 512), e.End()-512))
	if after := im.prefersDirect(e); !before || after {
		t.Errorf("directly: %v without a page in the cache, %v with one", before, after)
	}
}
