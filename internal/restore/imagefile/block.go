package imagefile

import (
	"errors"
	"os"
	"sync/atomic"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt/internal/base/slab"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

const (
	// blockBytes is the size and the alignment of a block within the image.
	blockBytes = 4 << 20
	// maxBlocks limits the memory of one image to 64 MiB.
	maxBlocks = 16
	// minDirect is the shortest range that bypasses the page cache.
	minDirect = 64 << 10
	pageSize  = slab.Page
)

// block is a part of the image on its way to the file and the hash.
type block struct {
	at     uint64      // offset in the image
	b      []byte      // blockBytes long and page-aligned
	ranges []dataRange // the parts of b that hold data, ascending
	users  atomic.Int32
}

// dataRange is bytes [from, to) of a block.
type dataRange struct{ from, to int }

func newBlock() *block {
	b := make([]byte, blockBytes+pageSize)
	slab.Huge(b)
	return &block{b: slab.FromPage(b)[:blockBytes:blockBytes]}
}

// add copies data into the block. Its image offset off follows all earlier data.
func (k *block) add(off uint64, data []byte) {
	from := int(off - k.at)
	to := from + copy(k.b[from:], data)
	if n := len(k.ranges); n > 0 && k.ranges[n-1].to == from {
		k.ranges[n-1].to = to
		return
	}
	k.ranges = append(k.ranges, dataRange{from, to})
}

// writer writes blocks into a file. It may be used concurrently.
type writer struct {
	f      *os.File
	direct *os.File // the same file with O_DIRECT, or nil if that is not supported
	cached atomic.Bool
}

// openWriter opens f again with O_DIRECT for large writes. Copying them into the page cache
// would cost more than all other work, and would evict the pages of other programs.
func openWriter(f *vfs.Output) *writer {
	w := &writer{f: f.File}
	if d, err := f.Reopen(os.O_WRONLY | syscall.O_DIRECT); err == nil {
		w.direct = d
	}
	return w
}

func (w *writer) close() error {
	if w.direct == nil {
		return nil
	}
	return w.direct.Close()
}

func (w *writer) write(k *block) error {
	for _, r := range k.ranges {
		if err := w.writeRange(k, r); err != nil {
			return err
		}
	}
	return nil
}

// writeRange writes whole pages directly, and the partial pages at both ends through the cache.
func (w *writer) writeRange(k *block, r dataRange) error {
	first, last := (r.from+pageSize-1)/pageSize*pageSize, r.to/pageSize*pageSize
	if w.direct == nil || w.cached.Load() || last-first < minDirect {
		return w.writeCached(k, r.from, r.to)
	}
	_, err := w.direct.WriteAt(k.b[first:last], int64(k.at)+int64(first))
	if errors.Is(err, unix.EINVAL) { // the device needs a larger alignment, or has no direct I/O
		w.cached.Store(true)
		return w.writeCached(k, r.from, r.to)
	}
	if err != nil {
		return err
	}
	return errors.Join(w.writeCached(k, r.from, first), w.writeCached(k, last, r.to))
}

func (w *writer) writeCached(k *block, from, to int) error {
	if from == to {
		return nil
	}
	_, err := w.f.WriteAt(k.b[from:to], int64(k.at)+int64(from))
	return err
}
