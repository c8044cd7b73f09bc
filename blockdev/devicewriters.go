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

// CheckDeviceWriters returns an error that wraps redoubt.ErrState if something that OpenImage cannot
// notice may write to the block device at path:
//
//   - a process that has it open for writing without a lock, as QEMU does with locking=off,
//   - a writable loop device on top of it, or
//   - a user of the file or device behind it, if it is a loop device or is mapped onto one.
//
// It also looks at the device's partitions, or at the disk that it is a partition of.
//
// It leaves to OpenImage a device that is locked, as that of an open Image is, and any other kind of
// path. It sees only the processes that this one may inspect, which are few in the daemon's sandbox.
func CheckDeviceWriters(path string) error {
	var st unix.Stat_t
	if unix.Stat(path, &st) != nil || !isBlockDevice(&st) || hasRecordLock(path) {
		return nil
	}
	if err := checkDevice(sysfs.Find(st.Rdev), sysfs.AttachedLoops()); err != nil {
		return &redoubt.Error{Op: "open disk", Object: path, Err: fmt.Errorf("%w: %w", err, redoubt.ErrState),
			Hint: "stop the VM or program, or detach the other loop device with losetup -d; then use Redoubt's NBD export instead of " + path}
	}
	return nil
}

// checkDevice describes a writer of the device, or of what is behind the loop devices beneath it.
// loops are the loop devices that count as writers.
func checkDevice(device sysfs.Device, loops sysfs.Loops) error {
	overlapping := append(device.Above(), device, device.Whole())
	if who := findWriter(func(link, target string) bool { return isOneOf(link, target, overlapping) }); who != "" {
		return fmt.Errorf("%s has %s open for writing", who, device.Node())
	}
	for _, d := range overlapping {
		if loop := loops.WritableOver(d.Node()); loop != "" {
			return fmt.Errorf("%s is in use through %s", d.Node(), loop)
		}
	}
	for _, d := range device.Lowest() {
		if err := checkBehindLoop(d, loops); err != nil {
			return err
		}
	}
	return nil
}

// checkBehindLoop describes another user of what d shows, if d is a loop device or a partition of one.
func checkBehindLoop(d sysfs.Device, loops sysfs.Loops) error {
	own := d.Loop()
	if own.File == "" {
		return nil
	}
	if other := loops.WritableSharing(d); other != "" {
		return fmt.Errorf("%s, which is behind %s, is also in use through %s", own.File, own.Node, other)
	}
	if locked(own.File) || hasRecordLock(own.File) {
		return fmt.Errorf("%s, which is behind %s, is locked by another program", own.File, own.Node)
	}
	var st unix.Stat_t
	if unix.Stat(own.File, &st) != nil { // It was deleted, or is in another mount namespace.
		return nil
	}
	if isBlockDevice(&st) {
		lower := sysfs.Find(st.Rdev)
		if part := lower.MountedPart(); part != "" {
			return fmt.Errorf("%s, which is behind %s, is mounted", part, own.Node)
		}
		// The other loop devices over it show other bytes.
		return checkDevice(lower, slices.DeleteFunc(slices.Clone(loops), func(l sysfs.Loop) bool { return l.File == own.File }))
	}
	if who := findWriter(func(_, target string) bool { return target == own.File }); who != "" {
		return fmt.Errorf("%s has %s open for writing, which is the file behind %s", who, own.File, own.Node)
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

// findWriter names a process that has a matching descriptor open for writing, or returns "". matches
// gets the descriptor's link in /proc, and the link's target.
func findWriter(matches func(link, target string) bool) string {
	processes, _ := filepath.Glob("/proc/[0-9]*") // the pattern is valid
	for _, process := range processes {
		descriptors, _ := os.ReadDir(process + "/fd") // it may have ended, or be hidden
		for _, d := range descriptors {
			link := process + "/fd/" + d.Name()
			if target, _ := os.Readlink(link); !matches(link, target) {
				continue
			}
			var st unix.Stat_t
			if unix.Lstat(link, &st) == nil && st.Mode&unix.S_IWUSR != 0 { // the link has the descriptor's mode
				name, _ := os.ReadFile(process + "/comm")
				return fmt.Sprintf("%q (process %s)", strings.TrimSpace(string(name)), filepath.Base(process))
			}
		}
	}
	return ""
}

// isOneOf reports whether a descriptor is of one of the devices. Files outside /dev are not examined,
// because their file system may hang.
func isOneOf(link, target string, devices []sysfs.Device) bool {
	if !strings.HasPrefix(target, "/dev/") {
		return false
	}
	var st unix.Stat_t
	return unix.Stat(link, &st) == nil && isBlockDevice(&st) && slices.Contains(devices, sysfs.Find(st.Rdev))
}
