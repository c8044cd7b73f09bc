package compare

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/backoff"
)

// again looks at the blocks that were put off, until none is left or they have
// been looked at often enough: a block that is written to without a pause is
// never seen at rest.
func (v *verification) again(ctx context.Context) error {
	deadline, caughtUp := time.Now().Add(v.o.CatchUp), false
	for range laterPasses {
		if v.kept == 0 {
			return nil
		}
		reached, err := v.awaitServer(ctx, deadline)
		if err != nil {
			return err
		}
		if caughtUp = caughtUp || reached; !reached {
			deadline = time.Time{}
		}
		v.rec.Passes++
		for _, d := range v.base.Disks {
			if err := v.pass(ctx, d); err != nil {
				return err
			}
		}
	}
	v.behind = v.kept > 0 && !caughtUp
	for _, d := range v.base.Disks {
		for _, c := range slices.Sorted(maps.Keys(v.later[d.ID])) {
			m := v.later[d.ID][c]
			v.rec.Unsettled += m.Count()
			m.each(d, c, func(x DiskExtent) { v.skipped = AppendExtent(v.skipped, x, MaxExtents) })
		}
	}
	return nil
}

// putOff adds ranges to those that are looked at in the end, as far as the disks have them.
func (v *verification) putOff(extents []DiskExtent) {
	for _, d := range v.base.Disks {
		for _, x := range extents {
			e := x.Extent.Intersect(redoubt.Extent{Len: d.Size})
			for c := e.Off / ChunkSize; x.Disk == d.ID && !e.Empty() && c*ChunkSize < e.End(); c++ {
				m, known := v.later[d.ID][c]
				m.Add(c, e)
				if v.later[d.ID][c] = m; !known {
					v.kept++
				}
			}
		}
	}
}

// awaitServer reports whether the server receives, by the deadline, all that has been written here so far.
func (v *verification) awaitServer(ctx context.Context, deadline time.Time) (bool, error) {
	head, last, moved := v.o.Writes.Newest().LSN, redoubt.LSN(0), time.Now()
	for delay := (backoff.Delay{Min: time.Millisecond, Max: settlePause}); ; {
		at, err := v.renew()
		if err != nil || at >= head {
			return err == nil, err
		}
		if at != last {
			last, moved = at, time.Now()
		}
		if !time.Now().Before(deadline) || time.Since(moved) >= stalled {
			return false, nil
		}
		if err := delay.Wait(ctx); err != nil {
			return false, err
		}
	}
}

func (v *verification) pass(ctx context.Context, d redoubt.Disk) error {
	mine := v.later[d.ID]
	order := slices.Sorted(maps.Keys(mine))
	for some := range slices.Chunk(order, WindowChunks) {
		var todo []Suspect
		for _, c := range some {
			todo = append(todo, Suspect{Chunk: c, Mask: mine[c]})
			delete(mine, c)
			v.kept--
		}
		left, err := v.settle(ctx, d, todo, attempts)
		if err != nil {
			return err
		}
		for _, s := range left {
			mine[s.Chunk] = s.Mask
			v.kept++
		}
	}
	return nil
}

// writtenBlocks says what was written to a disk. It has one bit for each chunk, 2 MiB for the largest
// disk, and knows the blocks of up to maxLater chunks.
type writtenBlocks struct {
	chunks []uint64
	masks  map[uint64]Mask
	size   uint64 // of the disk when the comparison began
}

func newWrittenBlocks(size uint64) *writtenBlocks {
	return &writtenBlocks{make([]uint64, (chunks(size)+63)/64), map[uint64]Mask{}, size}
}

// add notes a write. What lies behind the size is in no comparison: the disk has grown since.
func (w *writtenBlocks) add(e redoubt.Extent) {
	e = e.Intersect(redoubt.Extent{Len: w.size})
	for c := e.Off / ChunkSize; c*ChunkSize < e.End(); c++ {
		if m, known := w.masks[c]; known || !w.has(c) && len(w.masks) < maxLater {
			m.Add(c, e)
			w.masks[c] = m
		}
		w.chunks[c/64] |= 1 << (c % 64)
	}
}

func (w *writtenBlocks) has(c uint64) bool { return w.chunks[c/64]&(1<<(c%64)) != 0 }
