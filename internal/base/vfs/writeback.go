package vfs

import "golang.org/x/sys/unix"

// StartWriteBack has the system begin to write [off, off+n) of f to its disk, if f
// is a file of the host. It is a hint: it waits for no result, and a failure is
// left for the next Sync to report.
func StartWriteBack(f File, off, n int64) {
	if f, ok := f.(*osFile); ok {
		_ = f.control("start write-back", func(fd int) error { return unix.SyncFileRange(fd, off, n, unix.SYNC_FILE_RANGE_WRITE) })
	}
}
