package vfs

import "golang.org/x/sys/unix"

// Cached is a File behind the host's page cache.
type Cached interface {
	StartWriteBack(off, n int64)
	TryReadAt(p []byte, off int64) bool
}

// StartWriteBack has the system begin to write [off, off+n) of f to its disk, if f
// is Cached. It is a hint: it waits for no result, and a failure is
// left for the next Sync to report.
func StartWriteBack(f File, off, n int64) {
	if f, ok := f.(Cached); ok {
		f.StartWriteBack(off, n)
	}
}

// TryReadAt fills p if f is Cached and the page cache has all of p, and reports whether it did.
func TryReadAt(f File, p []byte, off int64) bool {
	c, ok := f.(Cached)
	return ok && c.TryReadAt(p, off)
}

func (f *osFile) StartWriteBack(off, n int64) {
	_ = f.control("start write-back", func(fd int) error { return unix.SyncFileRange(fd, off, n, unix.SYNC_FILE_RANGE_WRITE) })
}

func (f *osFile) TryReadAt(p []byte, off int64) bool {
	n, err := unix.Preadv2(int(f.f.Fd()), [][]byte{p}, off, unix.RWF_NOWAIT)
	return err == nil && n == len(p)
}
