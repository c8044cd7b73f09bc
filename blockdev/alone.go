package blockdev

import (
	"errors"
	"fmt"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/sysfs"
)

// writers reports whether anything has the file at path open for writing: the
// kernel grants a lease for reading only if nothing has. It is asked before this
// process opens the file itself. Where leases cannot be had (network file systems,
// the file of another user without CAP_LEASE) it reports false.
func writers(path string) bool {
	fd, err := unix.Open(path, unix.O_RDONLY|unix.O_CLOEXEC|unix.O_NONBLOCK, 0)
	if err != nil {
		return false // opening it for writing tells why
	}
	defer unix.Close(fd)
	if _, err = unix.FcntlInt(uintptr(fd), unix.F_SETLEASE, unix.F_RDLCK); err == nil {
		_, _ = unix.FcntlInt(uintptr(fd), unix.F_SETLEASE, unix.F_UNLCK) // as its end would
	}
	var st unix.Statfs_t
	return errors.Is(err, unix.EAGAIN) && unix.Fstatfs(fd, &st) == nil && leaseTells(uint32(st.Type))
}

const lockedHint = "check whether another redoubtd or an NBD server is using this image"

// locked reports whether another Image has the file at path. It does not open the file for
// writing, which that Image would report as interference.
func locked(path string) bool {
	fd, err := unix.Open(path, unix.O_RDONLY|unix.O_CLOEXEC|unix.O_NONBLOCK, 0)
	if err != nil {
		return false // opening it for writing tells why
	}
	defer unix.Close(fd)
	err = unix.Flock(fd, unix.LOCK_SH|unix.LOCK_NB)
	if err == nil {
		_ = unix.Flock(fd, unix.LOCK_UN) // a child that was just forked would keep it past the close
	}
	return errors.Is(err, unix.EWOULDBLOCK)
}

// leaseTells reports whether a file system of that type refuses a lease because of a
// writer. The clients of NFS and SMB do so, too, when their server has not granted
// them the file's cache, which it may do or not.
func leaseTells(fsType uint32) bool {
	switch fsType {
	case unix.NFS_SUPER_MAGIC, unix.CIFS_SUPER_MAGIC, unix.SMB2_SUPER_MAGIC:
		return false
	}
	return true
}

// alone locks the file or device, and fails if something else uses it; written
// is what writers said. Programs keep to different kinds of locks: other daemons
// of this kind to flock, QEMU and libvirt to those of fcntl, which do not see the
// former. Loop devices keep to none.
func (im *Image) alone(written bool) error {
	fail := func(err error, hint string) error {
		return &redoubt.Error{Op: "open disk", Object: im.path, Hint: hint, Err: err}
	}
	if err := unix.Flock(im.fd, unix.LOCK_EX|unix.LOCK_NB); err != nil && !im.device {
		return fail(fmt.Errorf("the image is locked by another program: %w: %w", redoubt.ErrState, err), lockedHint)
	}
	// Of the open file, so that it ends with it; length 0 is up to any end.
	switch err := unix.FcntlFlock(uintptr(im.fd), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_WRLCK}); {
	case errors.Is(err, unix.EAGAIN), errors.Is(err, unix.EACCES):
		return fail(fmt.Errorf("the image is locked by another program: %w: %w", redoubt.ErrState, err),
			"a VM or a QEMU tool is using the image; stop it, and configure the VM to use Redoubt's NBD export instead of "+im.path)
	case err != nil && !im.device:
		return fail(err, "the file system of the image must support file locks")
	}
	if im.device {
		return nil // O_EXCL has found mounts and mappings; for other writers see CheckDeviceWriters
	}
	if dev := sysfs.AttachedLoops().WritableOver(im.path); dev != "" {
		return fail(fmt.Errorf("the image is in use through %s: %w", dev, redoubt.ErrState),
			"unmount the loop device, remove its line from /etc/fstab, and detach it with: losetup -d "+dev+"; then use Redoubt's NBD export instead")
	}
	if written {
		return fail(fmt.Errorf("another program has the image open for writing: %w", redoubt.ErrState),
			"find the program or mount with losetup and fuser "+im.path+" and stop it; then use Redoubt's NBD export instead")
	}
	return nil
}
