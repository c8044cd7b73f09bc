package export

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/seeded"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

// releaseRig is a hydrated overlay with a model of its disk, and of the journal that a restart replays.
type releaseRig struct {
	*rig
	want     []byte
	unsynced []func()
}

func newReleaseRig(t *testing.T, size int) *releaseRig {
	r := &releaseRig{rig: newRig(t, seeded.Rand(t), size)}
	r.want = bytes.Clone(r.base.b)
	return r
}

func (r *releaseRig) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

// write fills a range with one of three values, so that blocks often return to an earlier content.
func (r *releaseRig) write(off, n int) {
	p := bytes.Repeat([]byte{byte(1 + r.rng.IntN(3))}, min(n, len(r.want)-off))
	apply := func() { r.must(r.o.WriteAt(p, uint64(off))) }
	apply()
	copy(r.want[off:], p)
	r.unsynced = append(r.unsynced, apply)
}

// maybeBusy does what can happen between the steps of a release.
func (r *releaseRig) maybeBusy() {
	for range r.rng.IntN(6) {
		switch r.rng.IntN(8) {
		case 0:
			r.must(r.o.Sync())
			r.unsynced = nil
		case 1:
			r.turn()
			r.must(r.o.syncCopy(0))
		default:
			r.write(512*r.rng.IntN(len(r.want)/512), 512*(1+r.rng.IntN(24)))
		}
	}
}

func (r *releaseRig) rebase() {
	r.base = &memBase{b: bytes.Clone(r.want)}
	r.o.setBase(r.base)
}

// crash cuts the power, and reopens the files over the last base, or over a later point.
func (r *releaseRig) crash() {
	r.cutPower()
	if r.rng.IntN(2) == 0 {
		r.base = &memBase{b: bytes.Clone(r.want)}
	}
	r.open()
	for _, apply := range r.unsynced {
		apply()
	}
	r.must(r.o.freeLeftovers(r.t.Context()))
}

func (r *releaseRig) releaseAll() (freed uint64) {
	r.o.chooseIdle(0, 1<<40)
	defer r.o.endRelease()
	r.rebase()
	freed, err := r.o.release(r.base.ReadAt, 1, func() bool { return false })
	r.must(err)
	return freed
}

func TestReleasesUnderWritesAndCrashes(t *testing.T) {
	r := newReleaseRig(t, 256<<10-512)
	var next, freed uint64
	for range 150 {
		r.maybeBusy()
		next, _ = r.o.chooseIdle(next, uint64(r.rng.IntN(len(r.want))))
		r.maybeBusy()
		r.rebase()
		r.maybeBusy()
		if r.rng.IntN(3) > 0 {
			n, err := r.o.release(r.base.ReadAt, 1, func() bool { return r.rng.IntN(20) == 0 })
			r.must(err)
			freed += n
			r.o.endRelease()
		} else { // The process will end before step 5.
			r.must(r.o.replaceLog(1))
		}
		r.maybeBusy()
		if r.check(r.want); r.o.idle != nil || r.rng.IntN(2) == 0 {
			r.crash()
			r.check(r.want)
		}
	}
	r.completePartial()
	if r.releaseAll(); freed == 0 || r.o.bytesAt(written) != 0 {
		t.Errorf("%d bytes were freed, and %d are left", freed, r.o.bytesAt(written))
	}
}

func TestBlockThatDiffersFromTheHistoryIsNotReleased(t *testing.T) {
	r := newReleaseRig(t, 64<<10)
	r.write(0, 64<<10)
	r.o.chooseIdle(0, 1<<40)
	r.rebase()
	r.base.b[5*overlayBlock] ^= 1
	freed, err := r.o.release(r.base.ReadAt, 1, func() bool { return false })
	if r.must(err); freed != 64<<10-overlayBlock || r.o.data.spaceUsed() > 32<<10 {
		t.Errorf("%d bytes were freed, and the file takes %d", freed, r.o.data.spaceUsed())
	}
	r.check(r.want)
}

func TestCopyOfAnEarlierBaseIsNotAdopted(t *testing.T) {
	r := newReleaseRig(t, 64<<10)
	old, version := bytes.Repeat([]byte{9}, 64<<10), r.o.version.Load()
	r.write(0, 64<<10)
	r.releaseAll()
	r.must(r.o.adopt(old, 0, version))
	r.o.adoptZeros(blockRun{0, 16}, version)
	if r.o.bytesAt(inBase) != 64<<10 {
		t.Error("blocks that were read before the release were adopted")
	}
}

// slowBase runs a function in the middle of a read.
type slowBase struct {
	*memBase
	during func()
}

func (b *slowBase) ReadAt(p []byte, off uint64) error {
	if during := b.during; during != nil {
		b.during = nil
		during()
	}
	return b.memBase.ReadAt(p, off)
}

// A write begins inside a written block, which is released while the write waits for its last block.
func TestPartialWriteOutlastsARelease(t *testing.T) {
	r := newReleaseRig(t, 64<<10)
	copy(r.want, bytes.Repeat([]byte{7}, overlayBlock))
	r.must(r.o.WriteAt(r.want[:overlayBlock], 0))
	r.o.setBase(&slowBase{r.base, func() { r.releaseAll() }})
	r.write(512, overlayBlock)
	r.check(r.want)
}

// slowFile runs a function before its first read.
type slowFile struct {
	vfs.File
	before func()
}

func (f *slowFile) ReadAt(p []byte, off int64) (int, error) {
	if before := f.before; before != nil {
		f.before = nil
		before()
	}
	return f.File.ReadAt(p, off)
}

func TestReadOutlastsARelease(t *testing.T) {
	r := newReleaseRig(t, 64<<10)
	r.want = bytes.Repeat([]byte{7}, 64<<10)
	r.must(r.o.WriteAt(r.want, 0))
	r.o.data.content[0] = &slowFile{r.o.data.content[0], func() { r.releaseAll() }}
	r.free = 0 // Reads are not kept.
	r.check(r.want)

	old := r.base
	r.o.setBase(&slowBase{old, func() { r.rebase(); old.gone.Store(true) }})
	r.check(r.want)
}

func TestReleasedBlockIsNotLoggedByTheNextSync(t *testing.T) {
	r := newReleaseRig(t, 64<<10)
	r.want = bytes.Repeat([]byte{7}, 64<<10)
	r.must(r.o.WriteAt(r.want, 0))
	r.releaseAll()
	r.must(r.o.Sync())
	r.crash()
	r.check(r.want)
}

func TestLogOfScatteredWritesIsShortened(t *testing.T) {
	const size = 16 << 30
	path := filepath.Join(t.TempDir(), "disk")
	o, err := openOverlayFor(t, path, zeroBase{}, size)
	if err != nil {
		t.Fatal(err)
	}
	for b := uint64(0); b < size/overlayBlock-pageBlocks; b += 3 {
		o.claim(redoubt.Extent{Off: b * overlayBlock, Len: overlayBlock * (1 + b%2)})
	}
	o.claim(redoubt.Extent{Off: size - overlayBlock, Len: overlayBlock})
	want := o.runsAt(written)
	if err := errors.Join(o.Sync(), o.shortenLog(), o.Close()); err != nil {
		t.Fatal(err)
	}
	if o, err = openOverlayFor(t, path, zeroBase{}, size); err != nil {
		t.Fatal(err)
	}
	defer o.Close()
	if o.logSize() > size/overlayBlock/7 || !slices.Equal(o.runsAt(written), want) {
		t.Errorf("the log has %d bytes, and %d runs instead of %d", o.logSize(), len(o.runsAt(written)), len(want))
	}
}

// releasing returns a production of 32 MiB that has released all of its blocks, and the allocation log from before.
func releasing(t *testing.T) (s *oneNode, in *Instance, oldLog []byte) {
	s = newOneNode(t)
	var short atomic.Bool
	s.stop()
	s.options.space = func(dir string) (free, size uint64, err error) {
		if short.Load() {
			return 0, 1 << 40, nil
		}
		return vfs.Space(dir)
	}
	s.start()
	in = s.failOver()
	_, _, err := s.m.Grow(t.Context(), "g", "d", 32<<20)
	s.check(err)
	v, _ := in.Volume("d")
	for mib := range uint64(12) {
		s.check(v.Write(bytes.Repeat([]byte{'a'}, 1<<20), mib<<20, false))
	}
	s.check(in.disks.Drain(t.Context()))
	oldLog, err = os.ReadFile(overlayPath(in.dir, 1) + ".alloc")
	s.check(err)
	short.Store(true)
	s.until("the release", func() bool { return in.writtenBytes() == 0 })
	return s, in, oldLog
}

func TestReleasedBlocksAreReadFromTheHistory(t *testing.T) {
	s, in, _ := releasing(t)
	s.write(in, 1, 'b')
	s.expect(in, "aba")
	in = s.restart()
	s.expect(in, "aba")
	if size := in.CurrentDisks()[0].Size; size != 32<<20 || in.writtenBytes() > overlayBlock {
		t.Errorf("the disk has %d bytes, of which %d are in the overlay", size, in.writtenBytes())
	}
}

func TestLogFromBeforeAReleaseIsRefused(t *testing.T) {
	s, in, oldLog := releasing(t)
	s.stop()
	s.check(os.WriteFile(overlayPath(in.dir, 1)+".alloc", oldLog, 0o600))
	s.start()
	s.until("the fault", func() bool { return s.m.Fault(s.group()).Lost })
}
