package blockdev

import (
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"sync/atomic"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

// Image is a Backing on a regular file or a block device of this host. Its
// methods go through the page cache, so that reads can be answered without waiting.
type Image struct {
	f      *os.File
	fd     int
	path   string
	size   atomic.Uint64
	device bool
	life   sync.RWMutex // held shared by every use of fd, so that a closed number is never used
	closed bool
	watch  *imageWatch // nil unless Watch was called; guarded by life
	// Further descriptors, for writes and for reads past the page cache.
	direct, uncached directFile
	// What the file system turned out not to do, so that it is not asked again.
	noQuick, noPunch, noZero, noSeek atomic.Bool
}

// OpenImage opens the file or block device at path for this process alone: one
// that is mounted, also through a loop device, or that another program uses, such
// as QEMU, is refused. wantSize is the size in bytes that the disk must have, 0 for any; the
// size must be a multiple of redoubt.SectorSize. Errors wrap
// redoubt.ErrNotFound, redoubt.ErrInvalid, redoubt.ErrState or the system's error.
func OpenImage(path string, wantSize uint64) (*Image, error) {
	fail := func(err error, hint string) (*Image, error) {
		return nil, &redoubt.Error{Op: "open disk", Object: path, Hint: hint, Err: err}
	}
	device, err := findImage(path)
	if err != nil {
		return nil, err
	}
	if !device && locked(path) {
		return fail(fmt.Errorf("the image is locked by another program: %w: %w", redoubt.ErrState, unix.EWOULDBLOCK), lockedHint)
	}
	written := !device && writers(path)
	flags := os.O_RDWR
	if device {
		flags |= unix.O_EXCL
	}
	f, err := os.OpenFile(path, flags, 0)
	if errors.Is(err, unix.EBUSY) {
		return fail(fmt.Errorf("%w: %w", redoubt.ErrState, err), "the device is mounted or used by another program; unmount it or stop the program, and use Redoubt's NBD export instead")
	}
	if err != nil {
		return fail(err, "")
	}
	im := &Image{f: f, fd: int(f.Fd()), path: path, device: device}
	if err := im.claim(wantSize, written); err != nil {
		f.Close()
		return nil, err
	}
	return im, nil
}

// claim makes sure that this process alone may write, and checks the size.
func (im *Image) claim(wantSize uint64, written bool) error {
	fail := func(err error, hint string) error {
		return &redoubt.Error{Op: "open disk", Object: im.path, Hint: hint, Err: err}
	}
	if err := im.alone(written); err != nil {
		return err
	}
	if im.device {
		ro, err := unix.IoctlGetInt(im.fd, unix.BLKROGET)
		if err != nil {
			return fail(err, "")
		}
		if ro != 0 { // opening it for writing succeeds all the same
			return fail(fmt.Errorf("the device is read-only: %w", redoubt.ErrInvalid), "make the device writable with blockdev --setrw, or on its storage system")
		}
	}
	size, err := im.measure()
	if err != nil {
		return fail(err, "")
	}
	im.size.Store(size)
	switch {
	case size == 0 || size%redoubt.SectorSize != 0 || size > redoubt.MaxDiskSize:
		if err := im.CheckRaw(); err != nil {
			return err // another size would not mend it
		}
		return fail(fmt.Errorf("an image size of %d bytes is not supported: %w", size, redoubt.ErrInvalid), fmt.Sprintf("the size must be a multiple of %d, up to %d", redoubt.SectorSize, uint64(redoubt.MaxDiskSize)))
	case wantSize != 0 && wantSize != size:
		return fail(fmt.Errorf("the image's size is %d bytes, expected %d: %w", size, wantSize, redoubt.ErrState), "the image was resized or replaced outside Redoubt")
	}
	return nil
}

func (im *Image) measure() (uint64, error) {
	if im.device {
		var n uint64
		_, _, e := unix.Syscall(unix.SYS_IOCTL, uintptr(im.fd), unix.BLKGETSIZE64, uintptr(unsafe.Pointer(&n)))
		if e != 0 {
			return 0, e
		}
		return n, nil
	}
	st, err := im.f.Stat()
	if err != nil {
		return 0, err
	}
	return uint64(st.Size()), nil
}

// Sector returns the size in bytes of the device's logical sectors if it is not
// redoubt.SectorSize; else, and for a file, 0.
func (im *Image) Sector() uint32 {
	if !im.device || im.use("inspect disk") != nil {
		return 0
	}
	defer im.life.RUnlock()
	n, err := unix.IoctlGetInt(im.fd, unix.BLKSSZGET)
	if err != nil || n <= redoubt.SectorSize {
		return 0
	}
	return uint32(n)
}

// Path returns the path that the image was opened at.
func (im *Image) Path() string { return im.path }

// Size returns the size in bytes that is used.
func (im *Image) Size() uint64 { return im.size.Load() }

// Measure returns the size in bytes that the file or device has at present; it
// may have grown since it was opened.
func (im *Image) Measure() (uint64, error) {
	if err := im.use("get the size of disk"); err != nil {
		return 0, err
	}
	defer im.life.RUnlock()
	return im.measure()
}

// Resize uses size bytes of the file or device from now on, at most as many as
// it has.
func (im *Image) Resize(size uint64) error {
	have, err := im.Measure()
	if err != nil {
		return err
	}
	if size > have || size%redoubt.SectorSize != 0 {
		return &redoubt.Error{Op: "resize disk", Object: im.path, Err: fmt.Errorf("the new size of %d bytes is not a whole number of sectors, or exceeds the image's %d bytes: %w", size, have, redoubt.ErrInvalid), Hint: "enlarge the image or device first"}
	}
	im.size.Store(size)
	return nil
}

// ReadAt fills p from off.
func (im *Image) ReadAt(p []byte, off uint64) error {
	if err := im.use("read disk"); err != nil {
		return err
	}
	defer im.life.RUnlock()
	return im.readError(im.readAt(p, off))
}

func (im *Image) readAt(p []byte, off uint64) error {
	for len(p) > 0 {
		n, err := unix.Pread(im.fd, p, int64(off))
		if err == unix.EINTR {
			continue
		}
		if err == nil && n == 0 {
			err = io.ErrUnexpectedEOF
		}
		if err != nil {
			return err
		}
		p, off = p[n:], off+uint64(n)
	}
	return nil
}

// readError adds the image's path to the error of a read, and explains an early end of
// the file. The caller holds im.life.
func (im *Image) readError(err error) error {
	if err == nil {
		return nil
	}
	hint := ""
	if errors.Is(err, io.ErrUnexpectedEOF) {
		err = fmt.Errorf("unexpected end of the image: %w", redoubt.ErrCorrupt)
		if have, e := im.measure(); e == nil && have < im.Size() {
			err = fmt.Errorf("the image was truncated from %d to %d bytes: %w", im.Size(), have, redoubt.ErrCorrupt)
			hint = "the truncated data now exists only at the secondary site; redoubt status shows how to recover it"
		}
	}
	return &redoubt.Error{Op: "read disk", Object: im.path, Err: err, Hint: hint}
}

// TryReadAt fills p if the page cache has all of it, and reports whether it did.
func (im *Image) TryReadAt(p []byte, off uint64) bool {
	if im.noQuick.Load() || im.use("read disk") != nil {
		return false
	}
	defer im.life.RUnlock()
	iov := [1][]byte{p}
	n, err := unix.Preadv2(im.fd, iov[:], int64(off), unix.RWF_NOWAIT)
	if err == unix.EOPNOTSUPP || err == unix.ENOSYS {
		im.noQuick.Store(true)
	}
	return err == nil && n == len(p)
}

// Prefetch has the system read a range into its page cache, without waiting for it.
func (im *Image) Prefetch(e redoubt.Extent) {
	if im.use("prefetch") != nil {
		return
	}
	defer im.life.RUnlock()
	_ = unix.Fadvise(im.fd, int64(e.Off), int64(e.Len), unix.FADV_WILLNEED) // a hint
}

// WriteAt writes p at off.
func (im *Image) WriteAt(p []byte, off uint64) error {
	if err := im.use("write to disk"); err != nil {
		return err
	}
	defer im.life.RUnlock()
	im.watch.beginWrite()
	defer im.watch.endWrite()
	return im.writeAt(im.fd, p, off)
}

func (im *Image) writeAt(fd int, p []byte, off uint64) error {
	for len(p) > 0 {
		n, err := unix.Pwrite(fd, p, int64(off))
		if err == unix.EINTR {
			continue
		}
		if err != nil {
			return &redoubt.Error{Op: "write to disk", Object: im.path, Err: vfs.WriteError(im.f, err)}
		}
		p, off = p[n:], off+uint64(n)
	}
	return nil
}

// WritevAt writes bufs, at most 1024 of them, one after the other at off. It
// may change the slice bufs.
func (im *Image) WritevAt(bufs [][]byte, off uint64) error {
	if err := im.use("write to disk"); err != nil {
		return err
	}
	defer im.life.RUnlock()
	im.watch.beginWrite()
	defer im.watch.endWrite()
	for len(bufs) > 0 {
		n, err := unix.Pwritev(im.fd, bufs, int64(off))
		if err == unix.EINTR {
			continue
		}
		if err != nil {
			return &redoubt.Error{Op: "write to disk", Object: im.path, Err: vfs.WriteError(im.f, err)}
		}
		off += uint64(n)
		for len(bufs) > 0 && n >= len(bufs[0]) {
			n -= len(bufs[0])
			bufs = bufs[1:]
		}
		if n > 0 {
			bufs[0] = bufs[0][n:]
		}
	}
	return nil
}

// StartWriteBack has the system begin to write what is dirty, without waiting for
// it. A failure is left for the next Sync to report.
func (im *Image) StartWriteBack() {
	if im.use("start write-back") != nil {
		return
	}
	defer im.life.RUnlock()
	_ = unix.SyncFileRange(im.fd, 0, 0, unix.SYNC_FILE_RANGE_WRITE)
}

// Sync makes everything written so far durable.
func (im *Image) Sync() error {
	if err := im.use("sync disk"); err != nil {
		return err
	}
	defer im.life.RUnlock()
	synced := im.watch.beginSync()
	for {
		err := unix.Fdatasync(im.fd)
		if err == unix.EINTR {
			continue
		}
		if err != nil {
			return &redoubt.Error{Op: "sync disk", Object: im.path, Err: err}
		}
		synced()
		return nil
	}
}

// use holds off Close until im.life.RUnlock, or fails if it is closed.
func (im *Image) use(op string) error {
	im.life.RLock()
	if !im.closed {
		return nil
	}
	im.life.RUnlock()
	return &redoubt.Error{Op: op, Object: im.path, Err: redoubt.ErrClosed}
}

// Close releases the file or device when the calls under way have ended. It
// does not sync. Closing twice is allowed.
func (im *Image) Close() error {
	im.life.Lock()
	defer im.life.Unlock()
	if im.closed {
		return nil
	}
	im.closed = true
	im.watch.close()
	return errors.Join(im.direct.close(), im.uncached.close(), im.f.Close())
}
