package hold

import (
	"errors"
	"fmt"
	"os"
	"strconv"
	"unsafe"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt/internal/base/sysfs"
)

// control holds and releases one target.
type control interface {
	// flush writes out what hold would have to, without stopping writers.
	flush()
	// hold returns false if the target cannot be held, or if another program holds it.
	hold() (bool, error)
	// release succeeds if the target is not held.
	release() error
	Close() error
}

var errNotMounted = errors.New("no directory leads to the file system")

func openTarget(t target) (control, error) {
	if t.kind == kindFileSystem {
		return openFileSystem(t.number)
	}
	var major, minor uint32
	if _, err := fmt.Sscanf(t.number, "%d:%d", &major, &minor); err != nil {
		return nil, err
	}
	f, err := os.OpenFile("/dev/mapper/control", os.O_RDWR, 0)
	return volume{f, unix.Mkdev(major, minor)}, err
}

// fileSystem is a directory of a mounted file system. A read-only bind mount will do.
type fileSystem struct{ *os.File }

func openFileSystem(number string) (control, error) {
	mounts, err := sysfs.Mounts()
	if err != nil {
		return nil, err
	}
	for _, m := range mounts {
		if m.Number != number {
			continue
		}
		f, err := os.OpenFile(m.Point, os.O_RDONLY|unix.O_DIRECTORY, 0)
		if errors.Is(err, unix.ENOENT) || errors.Is(err, unix.ENOTDIR) || errors.Is(err, unix.EACCES) {
			continue
		} else if err != nil {
			return nil, err
		}
		var st unix.Statx_t
		if unix.Statx(int(f.Fd()), "", unix.AT_EMPTY_PATH, unix.STATX_MNT_ID, &st) == nil && strconv.FormatUint(st.Mnt_id, 10) == m.ID {
			return fileSystem{f}, nil
		}
		_ = f.Close() // another mount covers this one
	}
	return nil, errNotMounted
}

func (f fileSystem) flush() { _ = unix.Syncfs(int(f.Fd())) } // the applications are told of write errors

func (f fileSystem) hold() (bool, error) {
	err := unix.IoctlSetInt(int(f.Fd()), sysfs.FIFREEZE, 0)
	if err == unix.EBUSY || err == unix.EOPNOTSUPP {
		return false, nil
	}
	return err == nil, err
}

func (f fileSystem) release() error {
	if err := unix.IoctlSetInt(int(f.Fd()), sysfs.FITHAW, 0); err != unix.EINVAL {
		return err
	}
	return nil
}

// volume is a device of the device mapper.
type volume struct {
	*os.File // the control device
	number   uint64
}

func (volume) flush() {}

func (v volume) hold() (bool, error) {
	// An inactive table means that another program is changing the volume, and a resume would activate it.
	const relevant = unix.DM_ACTIVE_PRESENT_FLAG | unix.DM_INACTIVE_PRESENT_FLAG | unix.DM_SUSPEND_FLAG | unix.DM_INTERNAL_SUSPEND_FLAG | unix.DM_READONLY_FLAG
	if state, err := v.ioctl(unix.DM_DEV_STATUS, 0); err != nil || state&relevant != unix.DM_ACTIVE_PRESENT_FLAG {
		return false, err
	}
	_, err := v.ioctl(unix.DM_DEV_SUSPEND, unix.DM_SUSPEND_FLAG|unix.DM_SKIP_LOCKFS_FLAG|unix.DM_NOFLUSH_FLAG)
	return err == nil, err
}

func (v volume) release() error {
	if _, err := v.ioctl(unix.DM_DEV_SUSPEND, unix.DM_SKIP_LOCKFS_FLAG|unix.DM_NOFLUSH_FLAG); err != unix.ENXIO {
		return err
	}
	return nil
}

func (v volume) ioctl(request uintptr, flags uint32) (state uint32, err error) {
	for {
		arg := unix.DmIoctl{Version: [3]uint32{unix.DM_VERSION_MAJOR}, Data_size: unix.SizeofDmIoctl, Dev: v.number, Flags: flags}
		switch _, _, errno := unix.Syscall(unix.SYS_IOCTL, v.Fd(), request, uintptr(unsafe.Pointer(&arg))); errno {
		case 0:
			return arg.Flags, nil
		case unix.EINTR:
		default:
			return 0, errno
		}
	}
}

// lockMemory makes sure that the process never needs a disk. It loads the program and its libraries
// completely, and locks other pages when they are first used.
func lockMemory() error {
	if err := unix.Mlockall(unix.MCL_CURRENT | unix.MCL_FUTURE | unix.MCL_ONFAULT); err != nil {
		return err
	}
	self, err := procfs.Self()
	if err != nil {
		return err
	}
	mappings, err := self.ProcMaps()
	for _, m := range mappings {
		if m.Inode == 0 || !m.Perms.Read {
			continue
		}
		if _, _, errno := unix.Syscall(unix.SYS_MLOCK, m.StartAddr, m.EndAddr-m.StartAddr, 0); errno != 0 {
			return errno
		}
	}
	return err
}
