package export

import (
	"bytes"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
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

func TestSkippedBlocksAreHydratedWhenRead(t *testing.T) {
	const size = 4 * regionBlocks * overlayBlock
	r := newSkipRig(t, size)
	r.settle()
	r.skip(0, 2*regionBlocks)
	r.sync()
	for range 2 {
		if h := r.settle(); h.Complete || h.Done != size/2 || h.Paused == "" {
			t.Fatalf("after a skip: %+v", h)
		}
		r.restart()
	}
	r.must(r.o.ReadAt(make([]byte, 512), 0))
	if h := r.settle(); h.Done != size/4*3 {
		t.Errorf("after a read: %+v", h)
	}
	r.check(r.want)
	if h := r.settle(); !h.Complete || h.Paused != "" {
		t.Errorf("after all was read: %+v", h)
	}
	r.restart()
	r.must(r.o.freeLeftovers(t.Context()))
	r.base.gone.Store(true)
	r.check(r.want)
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
