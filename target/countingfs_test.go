package target

import (
	"os"
	"sync/atomic"

	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

// countingFS counts the bytes read and written.
type countingFS struct {
	vfs.FS
	read, written atomic.Int64
}

func (c *countingFS) reset() {
	c.read.Store(0)
	c.written.Store(0)
}

func (c *countingFS) OpenFile(name string, flags int, perm os.FileMode) (vfs.File, error) {
	f, err := c.FS.OpenFile(name, flags, perm)
	if err != nil {
		return nil, err
	}
	return countingFile{f, c}, nil
}

type countingFile struct {
	vfs.File
	fs *countingFS
}

func (f countingFile) ReadAt(p []byte, off int64) (int, error) {
	f.fs.read.Add(int64(len(p)))
	return f.File.ReadAt(p, off)
}

func (f countingFile) WriteAt(p []byte, off int64) (int, error) { return f.WritevAt([][]byte{p}, off) }

func (f countingFile) WritevAt(bufs [][]byte, off int64) (int, error) {
	n, err := f.File.WritevAt(bufs, off)
	f.fs.written.Add(int64(n))
	return n, err
}
