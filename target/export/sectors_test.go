package export

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/seeded"
	"github.com/redoubt-dr/redoubt/timeline"
)

// failingBase is a base that cannot be read at all.
type failingBase struct{ err error }

func (b failingBase) ReadAt([]byte, uint64) error { return b.err }

// Over a base that fails, exactly the sectors that have been written can be read.
func TestWritesNeverNeedTheBase(t *testing.T) {
	for _, lost := range []bool{true, false} {
		const size = 16*overlayBlock - 512
		r := newReleaseRig(t, size)
		broken := failingBase{&redoubt.UnreadableError{Lost: lost, Err: redoubt.ErrUnavailable}}
		known := make([]bool, size/512)
		for step := range 60 {
			r.o.setBase(broken)
			e := redoubt.Extent{Off: uint64(512 * r.rng.IntN(len(known))), Len: uint64(512 * (1 + r.rng.IntN(3)))}.Intersect(redoubt.Extent{Len: size})
			if step%3 == 0 {
				clear(r.want[e.Off:e.End()])
				r.must(r.o.Zero(e, step%2 == 0))
			} else {
				r.write(int(e.Off), int(e.Len))
			}
			for s := e.Off / 512; s < e.End()/512; s++ {
				known[s] = true
			}
			if r.must(r.o.Sync()); step%7 == 0 {
				r.must(r.o.rewriteLog())
			}
			r.cutPower()
			r.open()
			r.o.setBase(broken)
			got := make([]byte, 512)
			for s := range known {
				err := r.o.ReadAt(got, uint64(s*512))
				if known[s] && (err != nil || !bytes.Equal(got, r.want[s*512:][:512])) || !known[s] && !errors.Is(err, broken.err) {
					t.Fatalf("step %d: sector %d, written: %v, reads with error %v", step, s, known[s], err)
				}
			}
			for e := range r.o.baseRanges {
				if slices.Contains(known[e.Off/512:e.End()/512], true) {
					t.Fatalf("step %d: %s is said to need the base", step, e)
				}
			}
		}
		r.o.setBase(r.base)
		r.must(r.o.completeAll(t.Context(), nil))
		if r.check(r.want); r.o.partialCount() > 0 {
			t.Error("some blocks are still partial")
		}
	}
}

func TestCompletedBlocksSurviveAPowerCut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newReleaseRig(t, 4*overlayBlock)
		r.write(1024, 512)
		r.must(r.o.Sync())
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		r.o.keepCompleting(ctx, slog.New(slog.DiscardHandler))
		r.cutPower()
		if r.open(); r.o.IsRemote(redoubt.Extent{Len: overlayBlock}) {
			t.Error("the block needs the base again")
		}
		r.check(r.want)
	})
}

func TestPartialBlockIsNotLocal(t *testing.T) {
	r := newReleaseRig(t, overlayBlock)
	r.write(1024, 512)
	if r.turn(); r.h.status().Complete || !r.o.IsRemote(redoubt.Extent{Len: 1536}) || r.o.IsRemote(redoubt.Extent{Off: 1024, Len: 512}) {
		t.Errorf("with seven sectors missing, the status is %+v", r.h.status())
	}
	if _, chosen := r.o.chooseIdle(0, 1<<40); chosen > 0 {
		t.Error("the block was chosen for a release")
	}
	r.o.endRelease()
	if !r.settle().Complete {
		t.Errorf("the status is %+v", r.h.status())
	}
	r.base.gone.Store(true)
	r.check(r.want)
}

// hookedBase calls a function before each read returns.
type hookedBase struct {
	Base
	during func()
}

func (b hookedBase) ReadAt(p []byte, off uint64) error {
	defer b.during()
	return b.Base.ReadAt(p, off)
}

func TestCompletionKeepsWhatHappensMeanwhile(t *testing.T) {
	for name, meanwhile := range map[string]func(*releaseRig){
		"write": func(r *releaseRig) {
			copy(r.want[2048:], bytes.Repeat([]byte{8}, 512))
			r.must(r.o.WriteAt(r.want[2048:2560], 2048))
		},
		"skip": func(r *releaseRig) {
			copy(r.want, bytes.Repeat([]byte{8}, overlayBlock))
			r.rebase()
			r.must(r.o.allowSkips(1))
			r.o.Skip(redoubt.Extent{Len: overlayBlock}, 1)
			r.write(0, 512)
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := newReleaseRig(t, 4*overlayBlock)
			r.write(0, 512)
			r.o.setBase(hookedBase{r.base, func() { meanwhile(r) }})
			r.must(r.o.complete(t.Context(), 0))
			r.o.setBase(r.base)
			r.check(r.want)
		})
	}
}

func TestOverlayWritesPartsOfSectors(t *testing.T) {
	rng := seeded.Rand(t)
	r := newReleaseRig(t, 64*overlayBlock)
	_, _ = rand.NewChaCha8([32]byte{}).Read(r.base.b)
	copy(r.want, r.base.b)
	for range 40 {
		r.write(rng.IntN(len(r.want)), 1+rng.IntN(5000))
	}
	r.check(r.want)
}

// Version 0.5.0 would take a record of partial blocks for a torn write, so it must refuse the log.
func TestLogWithPartialBlocksHasANewVersion(t *testing.T) {
	dir := t.TempDir()
	o := openTest(t, dir, make(image, 64<<10))
	defer o.Close()
	for _, step := range []struct {
		do      func() error
		version uint32
	}{
		{func() error { return o.WriteAt(make([]byte, overlayBlock), 0) }, 1},
		{func() error { return o.WriteAt(make([]byte, 512), overlayBlock) }, 3},
		{o.rewriteLog, 4},
		{func() error { return errors.Join(o.completeAll(t.Context(), nil), o.rewriteLog()) }, 2},
		{func() error { return o.WriteAt(make([]byte, 512), 2*overlayBlock) }, 4},
	} {
		err := errors.Join(step.do(), o.Sync())
		b, readErr := os.ReadFile(filepath.Join(dir, "disk.alloc"))
		if _, _, parseErr := parseRuns(b); errors.Join(err, readErr, parseErr) != nil {
			t.Fatal(err, readErr, parseErr)
		}
		if got := binary.LittleEndian.Uint32(b[8:]); got != step.version {
			t.Errorf("the log has version %d, want %d", got, step.version)
		}
	}
}

func TestSmallWritesHealLostSectors(t *testing.T) {
	s := newOneNode(t)
	old := s.failOver()
	s.store(old, 0, 'a')
	const lost = 8 * overlayBlock
	s.storeRotten(old, lost)
	s.store(old, 1, 'b')
	s.distrustProduction() // Otherwise its copy would supply the lost data.
	change := func(from *Instance) *Instance {
		s.until("the commit", func() bool { return s.group().Committed == from.Head() })
		in, err := s.m.Change(t.Context(), "g", timeline.PointSpec{Position: from.Head()}, Choices{AllowUnreadable: true})
		s.check(err)
		return in
	}
	in, want := change(old), bytes.Repeat([]byte{'x'}, 512)
	expect := func(when string) {
		t.Helper()
		s.check(in.disks.Drain(t.Context()))
		got := make([]byte, 1536)
		if s.check(in.disks.ReadCurrent(1, got, lost+512)); !bytes.Equal(got, append(want, make([]byte, 1024)...)) {
			t.Errorf("%s, the overwritten sectors are wrong", when)
		}
		if err := in.disks.ReadCurrent(1, got[:512], lost+2048); !redoubt.IsLost(err) {
			t.Errorf("%s, a lost sector reads with error %v", when, err)
		}
		s.write(in, 2, 'c')
		s.expect(in, "abc")
	}
	v, _ := in.disks.Volume("d")
	s.check(errors.Join(v.Write(want, lost+512, true), v.Zero(redoubt.Extent{Off: lost + 1024, Len: 512}, true, true), v.Zero(redoubt.Extent{Off: lost + 1536, Len: 512}, false, true)))
	expect("at first")
	in = s.restart()
	expect("after a restart")
	in = change(in)
	expect("in a new overlay")
}
