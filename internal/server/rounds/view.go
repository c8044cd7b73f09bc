package rounds

import (
	"io"
	"iter"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"github.com/RoaringBitmap/roaring/v2"
	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/slab"
	"github.com/redoubt-dr/redoubt/internal/server"
)

const (
	blockSize = server.BlockSize
	// maxRun is the largest read of a round. Its blocks are checked only when all of it has been read.
	maxRun = 256 << 10
)

// Device reads what is on a disk. Offsets and buffers are aligned to its sectors.
type Device interface {
	io.ReaderAt
	io.Closer
}

// OpenDirect opens a disk past the page cache, which does not see writes through partitions or mappings.
func OpenDirect(d server.Disk) (Device, error) {
	return os.OpenFile(filepath.Join("/dev", strings.ReplaceAll(d.Device, "!", "/")), os.O_RDONLY|unix.O_DIRECT, 0)
}

// view is one disk of a cut. The bitmaps hold block numbers.
type view struct {
	disk    Disk
	device  Device
	tracker server.Tracker
	known   bool // changed has all changes since the caller's cut
	changed roaring.Bitmap
	bad     *BadBlocks

	failures int // the number of rounds in which a block has failed the check

	mu      sync.Mutex
	blocks  map[uint32]*[blockSize]byte // what the rounds have read
	stale   roaring.Bitmap              // changed blocks that are not in blocks as they were at the instant
	inexact roaring.Bitmap              // returned by ReadAt although they failed the check
}

func newView(d Disk, device Device, m *Machine, known bool) *view {
	return &view{disk: d, device: device, tracker: m.Tracker, bad: &m.Bad, known: known, blocks: map[uint32]*[blockSize]byte{}}
}

func blocksOf(e redoubt.Extent) (first, end uint64) {
	return e.Off / blockSize, (e.End() + blockSize - 1) / blockSize
}

func (v *view) extentOf(first, end uint64) redoubt.Extent {
	return redoubt.Extent{Off: first * blockSize, Len: (end - first) * blockSize}.Intersect(redoubt.Extent{Len: v.Size()})
}

func (v *view) each(blocks *roaring.Bitmap, fn func(redoubt.Extent)) {
	for first, end := range blocks.Ranges() {
		fn(v.extentOf(uint64(first), end))
	}
}

func (v *view) Size() uint64 { return v.disk.Size }

func (v *view) Changed(fn func(redoubt.Extent)) (bool, error) {
	v.each(&v.changed, fn)
	return v.known, nil
}

func (v *view) NextData(from uint64) (redoubt.Extent, bool) {
	end := v.Size()
	for _, swap := range v.disk.Swap {
		if from < swap.Off {
			end = min(end, swap.Off)
			break
		}
		from = max(from, swap.End())
	}
	return redoubt.Extent{Off: from, Len: end - min(from, end)}, from < end
}

// dataIn yields the parts of e that are on the disk and outside its swap space.
func (v *view) dataIn(e redoubt.Extent) iter.Seq[redoubt.Extent] {
	return func(yield func(redoubt.Extent) bool) {
		data, more := v.NextData(e.Off)
		for more && data.Off < e.End() && yield(data.Intersect(e)) {
			data, more = v.NextData(data.End())
		}
	}
}

func (v *view) noteWrite(e redoubt.Extent) {
	v.bad.retryIf(func(b BadBlock) bool { return b.isIn(v.disk.Name, e) }) // a disk replaces a bad sector when it is written
	for part := range v.dataIn(e) {
		v.changed.AddRange(blocksOf(part))
		v.stale.AddRange(blocksOf(part))
	}
}

func (v *view) staleRuns() (runs []redoubt.Extent) {
	v.each(&v.stale, func(e redoubt.Extent) {
		for off := e.Off; off < e.End(); off += maxRun {
			runs = append(runs, redoubt.Extent{Off: off, Len: min(maxRun, e.End()-off)})
		}
	})
	return runs
}

// read reads whole blocks from the disk, checks them, and calls fn with mu held for each one.
func (v *view) read(e redoubt.Extent, fn func(block uint32, data []byte, exact bool)) error {
	buffer := slab.Get(int(e.Len) + slab.Page)
	defer slab.Put(buffer)
	p := slab.FromPage(buffer)[:e.Len]
	if err := v.readAround(p, e); err != nil {
		return err
	}
	var failed roaring.Bitmap
	v.tracker.Disturbed(v.disk.Name, e, func(e redoubt.Extent) { failed.AddRange(blocksOf(e)) })
	v.mu.Lock()
	defer v.mu.Unlock()
	for off := uint64(0); off < e.Len; off += blockSize {
		block := uint32((e.Off + off) / blockSize)
		fn(block, p[off:min(off+blockSize, e.Len)], !failed.Contains(block))
	}
	return nil
}

// load reads stale blocks, and keeps those that pass the check.
func (v *view) load(e redoubt.Extent) error {
	return v.read(e, func(block uint32, data []byte, exact bool) {
		if exact {
			v.blocks[block] = new([blockSize]byte)
			copy(v.blocks[block][:], data)
			v.stale.Remove(block)
		}
	})
}

// loaded returns a block as it was at the instant, or nil. The rounds are over.
func (v *view) loaded(block uint32) *[blockSize]byte {
	if v.stale.Contains(block) {
		return nil
	}
	return v.blocks[block]
}

func (v *view) ReadAt(p []byte, off uint64) error {
	wanted := redoubt.Extent{Off: off, Len: uint64(len(p))}
	if wanted.End() > v.Size() {
		return redoubt.ErrOutOfRange
	}
	put := func(block uint32, data []byte) {
		at := uint64(block) * blockSize
		copy(p[max(at, off)-off:], data[max(at, off)-at:])
	}
	clear(p)
	for part := range v.dataIn(wanted) {
		first, end := blocksOf(part)
		for ; first < end && v.loaded(uint32(first)) != nil; first++ {
			put(uint32(first), v.blocks[uint32(first)][:])
		}
		if first == end {
			continue
		}
		err := v.read(v.extentOf(first, end), func(block uint32, data []byte, exact bool) {
			if kept := v.loaded(block); kept != nil {
				data = kept[:]
			} else if !exact {
				v.inexact.Add(block)
			}
			put(block, data)
		})
		if err != nil {
			return err
		}
	}
	return nil
}
