package blockdev

import (
	"bytes"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/seeded"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

// skipRig is a group whose one disk can get skipped writes from a list of all writes.
type skipRig struct {
	*rig
	t       *testing.T
	writes  []redoubt.Write
	limit   redoubt.LSN // the last write that can be skipped
	soon    bool        // the limit is expected to rise
	skipped uint64      // bytes
}

type skipping struct {
	*memBacking
	r *skipRig
}

func (s skipping) WillSkip(upTo redoubt.LSN) bool { return s.r.soon && upTo > s.r.limit }

func (s skipping) Skip(e redoubt.Extent, upTo redoubt.LSN) bool {
	if upTo > s.r.limit {
		return false
	}
	s.r.skipped += e.Len
	return s.WriteAt(s.r.diskAt(upTo)[e.Off:e.End()], e.Off) == nil
}

func newSkipRig(t *testing.T) *skipRig {
	r := &skipRig{t: t, rig: &rig{fs: vfs.NewMem(), o: byHand, disks: []*memBacking{newMemBacking(3<<20, nil)}}}
	r.o.BacklogBytes, r.wrap = 64<<20, func(b *memBacking) Backing { return skipping{b, r} }
	r.openByHand(t)
	t.Cleanup(func() { r.kill() })
	return r
}

func (r *skipRig) diskAt(lsn redoubt.LSN) []byte {
	disk := make([]byte, len(r.disks[0].now))
	for _, w := range r.writes[:lsn] {
		copy(disk[w.Extent.Off:], w.Data)
	}
	return disk
}

// write makes n writes of one size, each step bytes after the one before, in a burst.
func (r *skipRig) write(off, size, step uint64, n int) {
	r.g.pace.until = r.g.clock() + int64(time.Hour)
	for ; n > 0; n, off = n-1, off+step {
		p := bytes.Repeat([]byte{byte(1 + len(r.writes)%255)}, int(size))
		noError(r.t, r.g.Volumes()[0].Write(p, off, false))
		r.writes = append(r.writes, redoubt.Write{Extent: redoubt.Extent{Off: off}, Data: p})
	}
}

// Sequential and small writes, skips that are accepted and refused, syncs and power cuts in any order.
func TestSkipModel(t *testing.T) {
	r, rng := newSkipRig(t), seeded.Rand(t)
	for i := range 150 {
		switch k := rng.IntN(20); {
		case k < 4:
			r.write(rng.Uint64N(256)*4096, 128<<10, 128<<10, 8+rng.IntN(8))
		case k < 7:
			r.write(rng.Uint64N(5000)*512, 512<<rng.IntN(9), 0, 1)
		case k < 12:
			noError(t, r.g.round())
		case k < 17:
			r.limit = r.j.Durable() - min(r.j.Durable(), redoubt.LSN(rng.IntN(3)/2*10))
			noError(t, r.g.destage())
		case k < 19:
			noError(t, r.g.syncBackings())
		default:
			noError(t, r.g.Volumes()[0].Flush(background))
			r.kill()
			r.fs, r.disks[0] = r.fs.Crash(rng), r.disks[0].after(rng)
			r.openByHand(t)
		}
		if d := differ(content(t, r.g.Volumes()[0]), r.diskAt(r.j.Head().LSN)); d != "" {
			t.Fatalf("step %d: %s", i, d)
		}
	}
}

func TestSkipTakesThePlaceOfAWrite(t *testing.T) {
	r := newSkipRig(t)
	r.write(0, 512, 0, 1) // so that the first sync has work
	r.write(0, 128<<10, 128<<10, 16)
	noError(t, r.g.round(), r.g.syncBackings())
	r.limit = 17
	noError(t, r.g.destage(), r.g.syncBackings())
	if s := r.g.Stats(); r.skipped != 2<<20 || s.Disks[0].AppliedBytes != 0 || s.Lag != (Lag{}) || !bytes.Equal(r.disks[0].stable, r.diskAt(17)) {
		t.Errorf("%d bytes were skipped and %d written; lag %+v; durable: %s", r.skipped, s.Disks[0].AppliedBytes, s.Lag, differ(r.disks[0].stable, r.diskAt(17)))
	}
}

func TestWhenTheBacklogWaitsForASkip(t *testing.T) {
	for name, c := range map[string]struct {
		step   uint64
		change func(*skipRig)
		waits  bool
	}{
		"sequential": {64 << 10, func(*skipRig) {}, true},
		"scattered":  {68 << 10, func(*skipRig) {}, false},
		"no skip":    {64 << 10, func(r *skipRig) { r.soon = false }, false},
		"drained":    {64 << 10, func(r *skipRig) { r.g.hurry() }, false},
		"stopping":   {64 << 10, func(r *skipRig) { r.g.StopDeferring() }, false},
		"too large":  {64 << 10, func(r *skipRig) { r.g.room.limit = 1 << 20 }, false},
		"overdue":    {64 << 10, func(r *skipRig) { r.g.o.SyncInterval = 0 }, false},
	} {
		t.Run(name, func(t *testing.T) {
			r := newSkipRig(t)
			r.write(0, 64<<10, c.step, 32)
			noError(t, r.g.round())
			r.soon, r.g.pace.until = true, 0
			c.change(r)
			if noError(t, r.g.turn()); r.g.backlog.empty() == c.waits {
				t.Errorf("%d records are left in the backlog", len(r.g.backlog.records))
			}
		})
	}
}
