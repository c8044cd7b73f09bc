package recovery

import (
	"os"
	"sync"

	"github.com/RoaringBitmap/roaring/v2/roaring64"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/archive"
)

const sectorSize = redoubt.SectorSize

// An overlay is a blockdev.Backing that keeps writes to an archived disk in a sparse file. Its map
// of written sectors is only in memory, so the writes do not outlive the process.
type overlay struct {
	base *archive.Reader
	disk redoubt.Disk
	path string

	mu              sync.Mutex
	file            *os.File         // nil before the first write
	written, zeroed roaring64.Bitmap // by sector; zeroed takes precedence
}

// An origin says where the content of a sector is.
type origin int

const (
	inArchive origin = iota
	inFile
	nowhere
)

func (o *overlay) Size() uint64 { return o.disk.Size }

func (o *overlay) Sync() error { return nil }

func (o *overlay) Close() error {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.file == nil {
		return nil
	}
	return o.file.Close()
}

// nextRun returns the length of the first part of a range whose sectors have the same origin.
func (o *overlay) nextRun(off, length uint64) (uint64, origin, *os.File) {
	o.mu.Lock()
	defer o.mu.Unlock()
	originOf := func(sector uint64) origin {
		switch {
		case o.zeroed.Contains(sector):
			return nowhere
		case o.written.Contains(sector):
			return inFile
		}
		return inArchive
	}
	from, next := originOf(off/sectorSize), off/sectorSize+1
	for next*sectorSize < off+length && originOf(next) == from {
		next++
	}
	return min(length, next*sectorSize-off), from, o.file
}

func (o *overlay) ReadAt(p []byte, off uint64) (err error) {
	for len(p) > 0 && err == nil {
		n, from, file := o.nextRun(off, uint64(len(p)))
		switch from {
		case inArchive:
			err = o.base.ReadAt(o.disk.ID, p[:n], off)
		case inFile:
			_, err = file.ReadAt(p[:n], int64(off))
		case nowhere:
			clear(p[:n])
		}
		p, off = p[n:], off+n
	}
	return err
}

// WriteAt takes whole sectors, which is all that a blockdev.Group writes.
func (o *overlay) WriteAt(p []byte, off uint64) (err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.file == nil {
		if o.file, err = os.OpenFile(o.path, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600); err != nil {
			return err
		}
	}
	if _, err := o.file.WriteAt(p, int64(off)); err != nil {
		return err
	}
	first, end := off/sectorSize, (off+uint64(len(p)))/sectorSize
	o.written.AddRange(first, end)
	o.zeroed.RemoveRange(first, end)
	return nil
}

func (o *overlay) Zero(e redoubt.Extent, _ bool) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.zeroed.AddRange(e.Off/sectorSize, e.End()/sectorSize)
	return nil
}
