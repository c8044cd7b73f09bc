package diskcopy

import (
	"context"
	"errors"
	"slices"

	"github.com/RoaringBitmap/roaring/v2"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/compare"
	"github.com/redoubt-dr/redoubt/internal/base/extents"
	"github.com/redoubt-dr/redoubt/internal/disk/capture"
)

const (
	// BlockSize is the unit of pending ranges. The largest disk has 2^32 blocks.
	BlockSize = 4 << 10
	// ScanStep is how much data one step of a scan makes pending.
	ScanStep = 16 << 20
)

// NextData returns the next range of a disk, at or after from, that may hold anything but zeros.
type NextData func(d redoubt.DiskID, from uint64) (redoubt.Extent, bool)

// NoHoles is the NextData of a copy that must read holes too.
func NoHoles(_ redoubt.DiskID, from uint64) (redoubt.Extent, bool) {
	return redoubt.Extent{Off: from, Len: ScanStep}, true
}

// Work is what the other site lacks of one disk. It is for one goroutine.
type Work struct {
	Disk    redoubt.Disk
	Next    uint64 // where the scan continues; Disk.Size if it has finished
	pending roaring.Bitmap
	unknown []redoubt.Extent // sorted whole chunks before Next that have yet to be compared
}

func blocksOf(e redoubt.Extent) (first, end uint64) {
	return e.Off / BlockSize, (e.End() + BlockSize - 1) / BlockSize
}

func (w *Work) add(e redoubt.Extent) {
	if e = e.Intersect(redoubt.Extent{Len: w.Disk.Size}); !e.Empty() {
		w.pending.AddRange(blocksOf(e))
	}
}

// Changed notes a write that the stream does not carry. Nothing becomes pending ahead of the scan,
// which would send it again.
func (w *Work) Changed(e redoubt.Extent) { w.add(e.Intersect(w.Scanned())) }

// Remove notes that the journal has the blocks of e.
func (w *Work) Remove(e redoubt.Extent) { w.pending.RemoveRange(blocksOf(e)) }

// Restart forgets the pending blocks, and starts the scan again.
func (w *Work) Restart() { *w = Work{Disk: w.Disk} }

// Pending returns the size of the pending blocks in bytes.
func (w *Work) Pending() uint64 { return w.pending.GetCardinality() * BlockSize }

// MarshalPending returns the numbers of the pending blocks as a portable Roaring bitmap.
func (w *Work) MarshalPending() ([]byte, error) {
	w.pending.RunOptimize()
	return w.pending.MarshalBinary()
}

// UnmarshalPending sets the pending blocks to a result of MarshalPending. An error changes nothing.
func (w *Work) UnmarshalPending(b []byte) error {
	var blocks roaring.Bitmap
	if err := blocks.UnmarshalBinary(b); err != nil {
		return err
	}
	if err := blocks.Validate(); err != nil {
		return err
	}
	_, end := blocksOf(redoubt.Extent{Len: w.Disk.Size})
	blocks.RemoveRange(end, roaring.MaxRange)
	w.pending = blocks
	return nil
}

// Unscanned returns how many bytes the scan has yet to look at.
func (w *Work) Unscanned() uint64 {
	n := w.Disk.Size - w.Next
	for _, e := range w.unknown {
		n += e.Len
	}
	return n
}

// Backlog returns the pending blocks, and the ranges that the scan has yet to look at.
func (w *Work) Backlog() capture.DiskBacklog {
	b := capture.DiskBacklog{Size: w.Disk.Size, Unknown: slices.Clone(w.unknown)}
	if w.Next < w.Disk.Size {
		b.Unknown = append(b.Unknown, redoubt.Extent{Off: w.Next, Len: w.Disk.Size - w.Next})
	}
	for first, end := range w.pending.Ranges() {
		b.Changed = append(b.Changed, redoubt.Extent{Off: uint64(first) * BlockSize, Len: (end - uint64(first)) * BlockSize})
	}
	return b
}

// Resume replaces the work with b. Compare then looks only at the ranges that b calls unknown.
func (w *Work) Resume(b capture.DiskBacklog) {
	*w = Work{Disk: w.Disk, Next: w.Disk.Size}
	for _, e := range b.Changed {
		w.add(e)
	}
	for _, e := range extents.Widen(slices.Clone(b.Unknown), compare.ChunkSize) {
		if e = e.Intersect(w.Scanned()); !e.Empty() {
			w.unknown = append(w.unknown, e)
		}
	}
}

// Scanned returns the part of the disk, in whole blocks, that the scan has passed.
func (w *Work) Scanned() redoubt.Extent {
	return redoubt.Extent{Len: min(w.Disk.Size, (w.Next+BlockSize-1)/BlockSize*BlockSize)}
}

// Runs returns the first n runs of pending blocks. Each fits into one record.
func (w *Work) Runs(n int) (runs []redoubt.Extent) {
	for it := w.pending.Iterator(); it.HasNext(); {
		block := redoubt.Extent{Off: uint64(it.Next()) * BlockSize, Len: BlockSize}.Intersect(redoubt.Extent{Len: w.Disk.Size})
		if last := len(runs) - 1; last >= 0 && runs[last].End() == block.Off && block.Off%RecordSize != 0 {
			runs[last].Len += block.Len
		} else if len(runs) == n {
			break
		} else {
			runs = append(runs, block)
		}
	}
	return runs
}

// ScanData makes about ScanStep more bytes of data pending, and skips the holes between them.
func (w *Work) ScanData(next NextData) {
	for found := uint64(0); found < ScanStep && w.Next < w.Disk.Size; {
		data, more := next(w.Disk.ID, w.Next)
		if !more {
			w.Next = w.Disk.Size
			return
		}
		data.Len = min(data.Len, ScanStep-data.Off%ScanStep)
		w.add(data)
		w.Next, found = min(data.End(), w.Disk.Size), found+data.Len
	}
}

var errEnough = errors.New("the comparison pauses")

// Compare continues the scan by comparing checksums, and makes the blocks that differ pending. It
// returns at the end of the disk, or when enough returns true after a window of the comparison.
func (w *Work) Compare(ctx context.Context, d *compare.Differ, enough func() bool) error {
	each := func(from, to uint64, passed func(upTo uint64)) error {
		part := w.Disk
		part.Size = to
		return d.Each(ctx, part, from, func(found []redoubt.Extent, upTo uint64) error {
			for _, e := range found {
				w.add(e)
			}
			if passed(upTo); enough() {
				return errEnough
			}
			return nil
		})
	}
	var err error
	for err == nil && len(w.unknown) > 0 {
		from, to := w.unknown[0].Off, w.unknown[0].End()
		err = each(from, to, func(upTo uint64) {
			if w.unknown[0] = (redoubt.Extent{Off: upTo, Len: to - upTo}); upTo == to {
				w.unknown = w.unknown[1:]
			}
		})
	}
	if err == nil && w.Next < w.Disk.Size {
		err = each(w.Next, w.Disk.Size, func(upTo uint64) { w.Next = upTo })
	}
	if errors.Is(err, errEnough) {
		return nil
	}
	return err
}
