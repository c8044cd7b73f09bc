package blockdev

import (
	"errors"
	"slices"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/sysfs"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

// zeroPage is what is written where nothing cheaper makes zeros.
var zeroPage [256 << 10]byte

// Zero makes e read as zeros: by giving the space back (punch) or by keeping it
// allocated. Where the file system or device can do neither, zeros are written.
//
// A device is never given BLKDISCARD: it does not promise zeros. Punching
// through fallocate does, and discards where the device can.
func (im *Image) Zero(e redoubt.Extent, punch bool) error {
	if e.Empty() {
		return nil
	}
	if err := im.use("zero a range of disk"); err != nil {
		return err
	}
	defer im.life.RUnlock()
	im.watch.beginWrite()
	defer im.watch.endWrite()
	if punch && !im.noPunch.Load() {
		err := im.fallocate(unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, e)
		if err == nil {
			return nil
		}
		if !cannot(err) {
			return &redoubt.Error{Op: "discard a range of disk", Object: im.path, Err: vfs.WriteError(im.f, err)}
		}
		if !once(err) {
			im.noPunch.Store(true)
		}
	}
	if !im.noZero.Load() {
		err := im.zeroRange(e)
		if err == nil {
			return nil
		}
		if !cannot(err) {
			return &redoubt.Error{Op: "zero a range of disk", Object: im.path, Err: vfs.WriteError(im.f, err)}
		}
		if !once(err) {
			im.noZero.Store(true)
		}
	}
	for !e.Empty() {
		n := min(e.Len, uint64(len(zeroPage)))
		if err := im.writeAt(im.fd, zeroPage[:n], e.Off); err != nil {
			return err
		}
		e.Off, e.Len = e.Off+n, e.Len-n
	}
	return nil
}

// ZeroesFast reports whether the file or device makes zeros without writing
// them. Most hard disks and thin volumes do not: there a client that trims what is
// free, as mkfs and fstrim do, would have all of that written.
func (im *Image) ZeroesFast() bool {
	var st unix.Stat_t
	if !im.device || im.use("inspect disk") != nil {
		return true
	}
	defer im.life.RUnlock()
	if unix.Fstat(im.fd, &st) != nil {
		return true
	}
	return sysfs.Find(st.Rdev).Whole().Attribute("queue/write_zeroes_max_bytes") != "0"
}

func (im *Image) zeroRange(e redoubt.Extent) error {
	err := im.fallocate(unix.FALLOC_FL_ZERO_RANGE|unix.FALLOC_FL_KEEP_SIZE, e)
	if err == nil || !im.device || !cannot(err) {
		return err
	}
	rng := [2]uint64{e.Off, e.Len}
	_, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(im.fd), unix.BLKZEROOUT, uintptr(unsafe.Pointer(&rng)))
	if errno != 0 {
		return errno
	}
	return nil
}

func (im *Image) fallocate(mode uint32, e redoubt.Extent) error {
	for {
		err := unix.Fallocate(im.fd, mode, int64(e.Off), int64(e.Len))
		if err != unix.EINTR {
			return err
		}
	}
}

// once tells what is about this range only: its alignment, or a page of the device
// that somebody has dirtied beside it, see blkdev_fallocate in the kernel.
func once(err error) bool { return errors.Is(err, unix.EINVAL) || errors.Is(err, unix.EBUSY) }

// cannot tells "this way does not exist here" from a real failure.
func cannot(err error) bool {
	causes := []error{unix.EOPNOTSUPP, unix.ENOSYS, unix.ENOTTY, unix.EINVAL, unix.ENODEV, unix.EBUSY}
	return slices.ContainsFunc(causes, func(e error) bool { return errors.Is(err, e) })
}
