package index

import (
	"github.com/redoubt-dr/redoubt"
)

// SmallestRun returns how many segments the smallest merged runs cover. Each begins at a multiple of that.
func (x *Index) SmallestRun() uint64 { return 1 << x.o.FanBits }

// Remains is what the smallest run that covers a segment knows of it.
type Remains struct {
	Known bool // The run exists.
	// Writes are the segment's data that is not overwritten within the run, sorted by disk and offset. They
	// include all zeros at the end of the run, because it joins those of different segments.
	Writes []RemainingWrite
}

// RemainingWrite is a write, or a part of one.
type RemainingWrite struct {
	Disk redoubt.DiskID
	Piece
}

// Remembered returns what the index knows of a segment, without reading its head.
func (x *Index) Remembered(s Series, ordinal uint64) (r Remains, _ error) {
	size := x.SmallestRun()
	x.mu.Lock()
	run := x.runs.get(runKey{s, ordinal - ordinal%size, size})
	x.mu.Unlock()
	if r.Known = run.there(); !r.Known {
		return r, nil
	}
	next := x.checked(run)
	f, ok, err := next()
	for ; ok && err == nil; f, ok, err = next() {
		w := RemainingWrite{f.disk, Piece{Extent: redoubt.Extent{Off: f.off, Len: f.len}, Kind: Data, Ref: f.ref(s.Epoch)}}
		if f.zero {
			w.Kind = Zero
		}
		if f.zero || f.ordinal == ordinal {
			r.Writes = append(r.Writes, w)
		}
	}
	return r, err
}

// headForMerge returns the entries of a segment for the smallest run that covers it.
func (x *Index) headForMerge(s Series, ordinal uint64) ([]flat, error) {
	fs, err := x.head(x.ctx, s, ordinal)
	if err == nil || x.o.Recall == nil {
		return fs, err
	}
	remains := x.o.Recall(x.ctx, s, ordinal, err)
	if !remains.Known {
		return nil, err
	}
	fs = nil
	for _, w := range remains.Writes {
		fs = append(fs, flat{disk: w.Disk, zero: w.Kind == Zero, off: w.Extent.Off, len: w.Extent.Len, ordinal: ordinal,
			block: w.Ref.Block, blockOff: w.Ref.BlockOff, skip: w.Ref.Skip, elen: w.Ref.Len, crc: w.Ref.CRC})
	}
	return fs, nil
}
