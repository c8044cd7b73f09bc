package blockdev

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/sysfs"
)

// CheckDeviceWriters returns an error that wraps redoubt.ErrState if a process has the block device
// at path open for writing without a lock, as QEMU does with locking=off. OpenImage cannot notice
// that. It also looks at the device's partitions, or at the disk that it is a partition of.
//
// It leaves to OpenImage a device that is locked, as that of an open Image is, and any other kind of
// path. It sees only the processes that this one may inspect, which are few in the daemon's sandbox.
func CheckDeviceWriters(path string) error {
	var st unix.Stat_t
	if unix.Stat(path, &st) != nil || !isBlockDevice(&st) || hasRecordLock(path) {
		return nil
	}
	device := sysfs.Find(st.Rdev)
	overlapping := append(device.Above(), device, device.Whole())
	processes, _ := filepath.Glob("/proc/[0-9]*") // the pattern is valid
	for _, process := range processes {
		if writesTo(process, overlapping) {
			name, _ := os.ReadFile(process + "/comm")
			return &redoubt.Error{Op: "open disk", Object: path,
				Err:  fmt.Errorf("%q (process %s) has the device open for writing: %w", strings.TrimSpace(string(name)), filepath.Base(process), redoubt.ErrState),
				Hint: "stop the VM or program, and configure it to use Redoubt's NBD export instead of " + path}
		}
	}
	return nil
}

func isBlockDevice(st *unix.Stat_t) bool { return st.Mode&unix.S_IFMT == unix.S_IFBLK }

// hasRecordLock reports whether anything holds a lock of fcntl on the file at path.
func hasRecordLock(path string) bool {
	fd, err := unix.Open(path, unix.O_RDONLY|unix.O_CLOEXEC|unix.O_NONBLOCK, 0)
	if err != nil {
		return false
	}
	defer unix.Close(fd)
	lock := unix.Flock_t{Type: unix.F_WRLCK}
	return unix.FcntlFlock(uintptr(fd), unix.F_OFD_GETLK, &lock) == nil && lock.Type != unix.F_UNLCK
}

// writesTo reports whether the process with that directory in /proc has one of the devices open for writing.
func writesTo(process string, devices []sysfs.Device) bool {
	descriptors, _ := os.ReadDir(process + "/fd") // it may have ended, or be hidden
	for _, d := range descriptors {
		link := process + "/fd/" + d.Name()
		// Other files are not examined, because their file system may hang.
		if target, _ := os.Readlink(link); !strings.HasPrefix(target, "/dev/") {
			continue
		}
		var st unix.Stat_t
		writable := unix.Lstat(link, &st) == nil && st.Mode&unix.S_IWUSR != 0 // the link has the descriptor's mode
		if writable && unix.Stat(link, &st) == nil && isBlockDevice(&st) && slices.Contains(devices, sysfs.Find(st.Rdev)) {
			return true
		}
	}
	return false
}
