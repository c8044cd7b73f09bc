package export

import (
	"bytes"
	"errors"
	"math"
	"testing"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/seeded"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/journal"
)

// cutRig runs an overlay as a production does, and ends its process in the middle of any operation.
// The journal's writes and the history are a model.
type cutRig struct {
	*rig
	ledger   *ledger
	want     []byte
	points   []*memBase     // by LSN; a base is one of them
	unsynced []func() error // the writes that a restart replays
	next     *vfs.Mem       // what the next process will find; nil while this one runs
	cuts     int
}

func newCutRig(t *testing.T, size int) *cutRig {
	j, err := journal.Open("/journal", journal.Options{FS: vfs.NewMem(), Create: true, SegmentSize: 1 << 20, MaxBytes: 2 << 20})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = j.Close() })
	r := &cutRig{rig: newRig(t, seeded.Rand(t), size), ledger: &ledger{j, "overlay"}}
	r.want, r.points = bytes.Clone(r.base.b), []*memBase{r.base}
	r.end()
	r.restart()
	return r
}

// end cuts the power, or sometimes kills the process, which leaves unsynced data for a later power cut.
func (r *cutRig) end() {
	if mem := r.fs.(*vfs.Mem); r.next != nil {
		return
	} else if r.rng.IntN(4) == 0 {
		r.next = mem.Kill()
	} else {
		r.next = mem.Crash(r.rng)
	}
	r.cuts++
}

// must allows an error only if the process has ended.
func (r *cutRig) must(err error) {
	if r.t.Helper(); err != nil && r.next == nil {
		r.t.Fatalf("after %d cuts: %v", r.cuts, err)
	}
}

// restart opens the files over a point that the allocation log allows, and replays the journal.
func (r *cutRig) restart() {
	for r.next != nil {
		r.next.OnSync(func() {
			if r.rng.IntN(25) == 0 {
				r.end()
			}
		})
		r.fs, r.next = r.next, nil
		if r.must(r.tryOpen(r.ledger)); r.next != nil {
			continue
		}
		lsn := int(r.o.log.base)
		if lsn > 0 && r.rng.IntN(4) == 0 { // That point was pruned.
			lsn = len(r.points) - 1
		}
		r.base = r.points[lsn]
		r.o.setBase(r.base)
		for _, apply := range r.unsynced {
			r.must(apply())
		}
		r.must(r.o.freeLeftovers(r.t.Context()))
	}
}

// record adds a write to the model, and returns the function that applies it.
func (r *cutRig) record(e redoubt.Extent) (apply func() error) {
	p := r.want[e.Off:e.End()]
	if r.rng.IntN(5) == 0 {
		clear(p)
		apply = func() error { return r.o.Zero(e, true) }
	} else {
		data := bytes.Repeat([]byte{byte(r.rng.IntN(4))}, len(p)) // Blocks often return to an earlier content.
		copy(p, data)
		apply = func() error { return r.o.WriteAt(data, e.Off) }
	}
	r.unsynced = append(r.unsynced, apply)
	return apply
}

// extent returns a random range of whole units, except at the disk's end.
func (r *cutRig) extent(unit, most int) redoubt.Extent {
	e := redoubt.Extent{Off: uint64(unit * r.rng.IntN(len(r.want)/unit)), Len: uint64(unit * (1 + r.rng.IntN(most)))}
	return e.Intersect(redoubt.Extent{Len: uint64(len(r.want) / unit * unit)})
}

// advance makes the present content the base.
func (r *cutRig) advance() redoubt.LSN {
	r.base = &memBase{b: bytes.Clone(r.want)}
	r.points = append(r.points, r.base)
	r.o.setBase(r.base)
	return redoubt.LSN(len(r.points) - 1)
}

func (r *cutRig) skip() {
	e := r.extent(overlayBlock, 8)
	apply, lsn := r.record(e), r.advance()
	if r.o.idle == nil {
		r.must(r.o.allowSkips(lsn))
	}
	if !r.o.Skip(e, lsn) {
		r.must(apply())
	}
}

func (r *cutRig) read(e redoubt.Extent) {
	got := make([]byte, e.Len)
	err := r.o.ReadAt(got, e.Off)
	if r.must(err); err == nil && r.next == nil && !bytes.Equal(got, r.want[e.Off:e.End()]) {
		r.t.Fatalf("after %d cuts, %s differs from the model", r.cuts, e)
	}
}

// busy does some of what can happen at any time, also between the steps of a release.
func (r *cutRig) busy() {
	for n := r.rng.IntN(6); n > 0 && r.next == nil; n-- {
		switch r.rng.IntN(13) {
		case 0, 1:
			err := r.o.Sync()
			if r.must(err); err == nil {
				r.unsynced = nil
			}
		case 2:
			r.exposed = r.rng.IntN(2) == 0 // Then skipped blocks are fetched at once.
			_, err := r.h.turn()
			r.must(err)
		case 3:
			r.must(r.o.syncCopy(0))
		case 4:
			_, err := r.o.evict(uint64(r.rng.IntN(len(r.want))), r.rng.IntN(2) == 0)
			r.must(err)
		case 5:
			r.read(r.extent(512, 100))
		case 6, 7:
			r.skip()
		case 8:
			r.must(r.o.complete(r.t.Context(), uint64(r.rng.IntN(len(r.want)/overlayBlock+1))))
		default:
			r.must(r.record(r.extent(512, 20))())
		}
	}
}

func (r *cutRig) release() {
	r.o.chooseIdle(uint64(r.rng.IntN(len(r.want)/overlayBlock)), uint64(r.rng.IntN(len(r.want))))
	defer r.o.endRelease()
	r.busy()
	lsn, base := r.advance(), r.base
	r.busy()
	_, err := r.o.release(base.ReadAt, lsn, func() bool { return r.rng.IntN(20) == 0 })
	r.must(err)
}

func TestPowerCutsAtRandom(t *testing.T) {
	cuts := 3000
	if testing.Short() {
		cuts = 400
	}
	for r := newCutRig(t, 32*overlayBlock-512); r.cuts < cuts; {
		switch r.busy(); r.rng.IntN(8) {
		case 0, 1:
			r.release()
		case 2:
			r.must(r.o.rewriteLog())
		case 3:
			r.end()
		}
		if r.next != nil {
			r.restart()
			r.h.keepReads = r.rng.IntN(2) == 0 // Otherwise all blocks would be local after each restart.
			r.read(redoubt.Extent{Len: uint64(len(r.want))})
		}
	}
}

// The new log lists a block of which the journal has only a sector, so the rest must be durable first.
func TestDataIsDurableBeforeTheLogIsReplaced(t *testing.T) {
	r := newReleaseRig(t, 16*overlayBlock)
	copy(r.base.b, bytes.Repeat([]byte{9}, len(r.want)))
	copy(r.want, r.base.b)
	r.free = 0 // Reads are not kept.
	for block := range 16 {
		r.write(block*overlayBlock, 512)
		r.must(r.o.rewriteLog())
		r.crash()
		r.check(r.want)
	}
}

// The log of copies still lists the blocks, but they must not count as local.
func TestEvictedBlocksAreNotLocalAfterAPowerCut(t *testing.T) {
	r := newFullRig(t, 1<<20)
	r.settle()
	_, err := r.o.evict(math.MaxUint64, false)
	if err := errors.Join(err, r.o.Sync()); err != nil {
		t.Fatal(err)
	}
	r.cutPower()
	if r.open(); r.h.status().Done > 0 {
		t.Errorf("status %+v", r.h.status())
	}
}
