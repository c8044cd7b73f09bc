package export

import (
	"bytes"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/bell"
)

// skipRig is a releaseRig that numbers its bases, and reopens over the oldest one that the log allows.
type skipRig struct {
	*releaseRig
	bases []*memBase // by LSN
}

func newSkipRig(t *testing.T, size int) *skipRig {
	r := &skipRig{releaseRig: newReleaseRig(t, size)}
	r.bases = []*memBase{r.base}
	return r
}

func (r *skipRig) advance() redoubt.LSN {
	r.rebase()
	r.bases = append(r.bases, r.base)
	return redoubt.LSN(len(r.bases) - 1)
}

// skip makes a write that reaches the overlay only if it refuses to skip it.
func (r *skipRig) skip(first, blocks int) (skipped bool) {
	p := bytes.Repeat([]byte{byte(4 + r.rng.IntN(250))}, blocks*overlayBlock)
	e := redoubt.Extent{Off: uint64(first) * overlayBlock, Len: uint64(len(p))}
	apply := func() { r.must(r.o.WriteAt(p, e.Off)) }
	r.unsynced = append(r.unsynced, apply)
	copy(r.want[e.Off:], p)
	lsn := r.advance()
	if r.o.idle == nil {
		r.must(r.o.allowSkips(lsn))
	} else {
		r.o.skipLimit = lsn
	}
	if skipped = r.o.Skip(e, lsn); !skipped {
		apply()
	}
	return skipped
}

func (r *skipRig) restart() {
	r.cutPower()
	r.open()
	r.base = r.bases[r.o.log.base]
	r.o.setBase(r.base)
	for _, apply := range r.unsynced {
		apply()
	}
}

func (r *skipRig) sync() {
	r.must(r.o.Sync())
	r.unsynced = nil
}

func TestSkipsUnderWritesReleasesAndCrashes(t *testing.T) {
	const blocks = 64
	r := newSkipRig(t, blocks*overlayBlock)
	busy := func() {
		for r.maybeBusy(); r.rng.IntN(2) == 0; r.maybeBusy() {
			r.skip(r.rng.IntN(blocks-8), 1+r.rng.IntN(8))
		}
	}
	for range 150 {
		switch busy(); r.rng.IntN(6) {
		case 0:
			r.o.chooseIdle(0, 1<<40)
			busy()
			lsn := r.advance()
			_, err := r.o.release(r.base.ReadAt, lsn, func() bool { return false })
			r.must(err)
			r.o.endRelease()
		case 1:
			r.must(r.o.rewriteLog())
		case 2:
			r.check(r.want) // which also hydrates
		}
		if busy(); r.rng.IntN(2) == 0 {
			r.restart()
			r.check(r.want)
		}
	}
}

func TestSkipOverridesHydratedBlocks(t *testing.T) {
	for _, rewrite := range []bool{false, true} {
		r := newSkipRig(t, 64*overlayBlock)
		clear(r.base.b[:32*overlayBlock])
		copy(r.base.b[32*overlayBlock:], bytes.Repeat([]byte{1}, 32*overlayBlock))
		copy(r.want, r.base.b)
		r.must(r.o.rewriteLog())
		r.settle()
		r.skip(16, 32)
		if r.sync(); rewrite {
			r.must(r.o.rewriteLog())
		}
		r.restart()
		r.check(r.want)
	}
}

// newBurstRig returns a rig whose disk was local until the first half of it was skipped.
func newBurstRig(t *testing.T) (r *skipRig, size uint64) {
	r = newSkipRig(t, 4*regionBlocks*overlayBlock)
	r.h.automatic = true
	r.settle()
	r.skip(0, 2*regionBlocks)
	r.sync()
	size = r.o.Size()
	if h := r.settle(); h.Complete || h.Done != size/2 || h.Paused != pausedForBurst {
		t.Fatalf("after a skip: %+v", h)
	}
	return r, size
}

// The clock is synctest's.
func TestSkippedBlocksAreFetched(t *testing.T) {
	for name, event := range map[string]func(r *skipRig, size uint64){
		"after the burst": func(r *skipRig, size uint64) {
			time.Sleep(burstGap / 2)
			if h := r.settle(); h.Done != size/2 {
				r.t.Errorf("in a short pause of the burst: %+v", h)
			}
			time.Sleep(burstGap / 2)
		},
		"under a steady load": func(r *skipRig, _ uint64) {
			requests := uint64(0)
			r.h.requests = func() uint64 { requests++; return requests }
			for range burstGap / time.Second {
				r.write(3<<20, 512)
				time.Sleep(time.Second)
			}
		},
		"during an endless burst": func(r *skipRig, _ uint64) {
			for range longestBurst / (burstGap / 2) {
				time.Sleep(burstGap / 2)
				r.skip(0, 1)
			}
		},
		"during repeated bursts": func(r *skipRig, _ uint64) {
			for range longestBurst / burstGap {
				time.Sleep(burstGap)
				r.skip(0, 1)
			}
		},
		"when redundancy falls": func(r *skipRig, _ uint64) { r.exposed = true },
		"after a restart":       func(r *skipRig, _ uint64) { r.restart() },
		"when they are read": func(r *skipRig, size uint64) {
			r.must(r.o.ReadAt(make([]byte, 512), 0))
			if h := r.settle(); h.Done != size/4*3 {
				r.t.Errorf("after a read: %+v", h)
			}
			r.check(r.want)
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r, size := newBurstRig(t)
				event(r, size)
				if h := r.settle(); !h.Complete || h.Paused != "" {
					t.Fatalf("status %+v", h)
				}
				r.restart()
				r.completePartial() // The power cut may have torn the copy of a block under a small write.
				r.must(r.o.freeLeftovers(t.Context()))
				r.base.gone.Store(true)
				r.check(r.want)
			})
		})
	}
}

// Releases and evictions end below the reserve, and fetching begins above it, even without redundancy.
func TestTightNodeDoesNotFetchWhatItHasReleased(t *testing.T) {
	r, size := newBurstRig(t)
	r.exposed, r.free = true, leastReserve/4*3+evictStep
	reads := r.base.reads.Load()
	if h := r.settle(); h.Done != size/2 || r.base.reads.Load() != reads || !strings.HasSuffix(h.Paused, exposedAdvice) {
		t.Errorf("without room: %+v", h)
	}
	r.free = 1 << 40
	r.write(0, int(size))
	r.releaseAll()
	if h := r.settle(); !h.Complete {
		t.Errorf("with room again: %+v", h)
	}
}

func TestNothingIsSkippedWithoutRedundancy(t *testing.T) {
	for p, want := range map[protection]bool{
		{parity: 1}:          true,
		{parity: 0}:          false,
		{parity: 2, down: 1}: false,
		{parity: 2, Redundancy: catalog.Redundancy{Degraded: 1}}: false,
		{parity: 1, Redundancy: catalog.Redundancy{Uncopied: 1}}: false,
	} {
		if p.redundant() != want {
			t.Errorf("%+v: got %v", p, !want)
		}
	}

	s := newOneNode(t) // It has no parity.
	in := s.failOver()
	s.store(in, 0, 'a')
	withStandby := &mirror{node: s.m.node, in: in}
	withStandby.lease.Store(new(time.Now().Add(time.Hour)))
	r := &releaser{p: &production{node: s.m.node, Instance: &Instance{Spec: in.Spec, mirror: withStandby}}, baseWanted: bell.New()}
	if r.askForBase(in.Head().LSN) {
		t.Error("a write would be skipped")
	}
}

func TestWhatIsNotSkipped(t *testing.T) {
	r := newSkipRig(t, 64<<10)
	e := redoubt.Extent{Len: overlayBlock}
	r.must(r.o.allowSkips(5))
	if r.o.Skip(e, 6) {
		t.Error("a write was skipped that the base lacks")
	}
	if r.o.chooseIdle(0, 0); r.o.Skip(e, 5) {
		t.Error("a write was skipped during a release")
	}
}

func TestReadOutlastsASkip(t *testing.T) {
	r := newSkipRig(t, 64<<10)
	old, version := bytes.Clone(r.want), r.o.version.Load()
	r.must(r.o.allowSkips(1))
	r.o.base, r.want = &memBase{b: bytes.Repeat([]byte{9}, 64<<10)}, bytes.Repeat([]byte{9}, 64<<10)
	r.o.Skip(redoubt.Extent{Len: 64 << 10}, 1)
	r.must(r.o.adopt(old, 0, version))
	r.check(r.want)
}

func TestNoWriteWaitsForAHistoryThatStandsStill(t *testing.T) {
	var p skipProgress
	start := time.Now()
	for _, step := range []struct {
		at            time.Duration
		awaited, safe redoubt.LSN
		want          bool
	}{
		{0, 100, 10, true},
		{2 * skipWait, 100, 20, true},
		{3 * skipWait, 100, 20, true},
		{4 * skipWait, 100, 20, false},
		{5 * skipWait, 200, 150, false},
		{5*skipWait + skipRest, 300, 400, true},
		{7*skipWait + skipRest, 300, 500, false}, // The base does not follow.
	} {
		if got := p.moving(step.awaited, step.safe, start.Add(step.at)); got != step.want {
			t.Errorf("%+v: got %v", step, got)
		}
	}
}
