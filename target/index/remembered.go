package index

import (
	"context"
	"errors"

	"github.com/redoubt-dr/redoubt"
)

// SmallestRun returns how many segments the smallest merged runs cover. Each begins at a multiple of that.
func (x *Index) SmallestRun() uint64 { return 1 << x.o.FanBits }

// Remains is what a merged run knows of a segment: the writes that the later segments before the
// ordinal End do not overwrite. End is 0 if no run covers the segment.
type Remains struct {
	End    uint64
	Writes []RemainingWrite // sorted by disk and offset
}

// RemainingWrite is a write, or a part of one.
type RemainingWrite struct {
	Disk redoubt.DiskID
	Piece
}

// Remembered returns what the smallest run knows of a segment, without reading its head.
func (x *Index) Remembered(ctx context.Context, s Series, ordinal uint64) (Remains, error) {
	for size := x.SmallestRun(); size != 0; {
		x.mu.Lock()
		run := x.runs.get(runKey{s, ordinal - ordinal%size, size})
		x.mu.Unlock()
		if !run.there() {
			size <<= x.o.FanBits
			continue
		}
		remains := Remains{End: run.start + run.count}
		next := x.streamOf(run)
		f, ok, err := next()
		for ; ok && err == nil; f, ok, err = next() {
			if f.ordinal != ordinal {
				continue
			}
			w := RemainingWrite{f.disk, Piece{Extent: redoubt.Extent{Off: f.off, Len: f.len}, Kind: Data, Ref: f.ref(s.Epoch)}}
			if f.zero {
				w.Kind = Zero
			}
			remains.Writes = append(remains.Writes, w)
		}
		switch {
		case ctx.Err() != nil:
			return Remains{}, ctx.Err()
		case errors.Is(err, redoubt.ErrCorrupt):
			x.drop(run, err)
		case !errors.Is(err, errMoved):
			return remains, err
		}
	}
	return Remains{}, nil
}

// headForMerge returns the entries of a segment for the smallest run that covers it.
func (x *Index) headForMerge(j job, ordinal uint64) ([]flat, error) {
	fs, err := x.head(x.ctx, j.s, ordinal)
	if err == nil || x.o.Recall == nil {
		return fs, err
	}
	remains := x.o.Recall(x.ctx, j.s, ordinal, err)
	if remains.End != j.start+j.size { // A larger run has forgotten writes that this one must show.
		return nil, err
	}
	fs = nil
	for _, w := range remains.Writes {
		fs = append(fs, flat{disk: w.Disk, zero: w.Kind == Zero, off: w.Extent.Off, len: w.Extent.Len, ordinal: ordinal,
			block: w.Ref.Block, blockOff: w.Ref.BlockOff, skip: w.Ref.Skip, elen: w.Ref.Len, crc: w.Ref.CRC})
	}
	return fs, nil
}
