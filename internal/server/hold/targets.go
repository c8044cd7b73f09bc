package hold

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/sysfs"
)

// target is something to hold.
type target struct {
	kind   string
	number string // MAJOR:MINOR
}

// The kinds of target.
const (
	kindFileSystem = "filesystem"
	kindVolume     = "volume"
)

// String returns the name of the target in messages and records.
func (t target) String() string { return t.kind + " " + t.number }

// storage describes how the block devices are used. Device nodes have the kernel's names.
type storage struct {
	sys    string // the directory of whole devices in sysfs
	mounts []sysfs.Mount
	loops  sysfs.Loops
	swaps  []string // device nodes and files
}

// findTargets returns what to hold on this computer.
func findTargets(mode Mode, disks []string) ([]target, error) {
	s, err := readStorage()
	if err != nil {
		return nil, err
	}
	targets, err := s.targets(mode, disks)
	// Each resume makes udev examine the volume. If it is suspended again by then, udev may remove its
	// links, and systemd may unmount it.
	suspends := slices.ContainsFunc(targets, func(t target) bool { return t.kind == kindVolume })
	if suspends && !eventually(5*time.Second, udevIsIdle) {
		return nil, fmt.Errorf("udev is still processing events: %w", redoubt.ErrUnavailable)
	}
	return targets, err
}

func udevIsIdle() bool {
	_, err := os.Stat("/run/udev/queue")
	return err != nil
}

func readStorage() (s storage, err error) {
	s = storage{sys: "/sys/block", loops: sysfs.AttachedLoops()}
	if s.mounts, err = sysfs.Mounts(); err != nil {
		return s, err
	}
	for i, m := range s.mounts {
		s.mounts[i].Source = kernelNode(m.Source)
	}
	proc, err := procfs.NewDefaultFS()
	if err != nil {
		return s, err
	}
	swaps, err := proc.Swaps()
	if errors.Is(err, fs.ErrNotExist) { // the kernel cannot swap
		return s, nil
	}
	for _, swap := range swaps {
		s.swaps = append(s.swaps, kernelNode(strings.ReplaceAll(swap.Filename, `\040`, " ")))
	}
	return s, err
}

// targets returns what to hold, in order.
func (s storage) targets(mode Mode, disks []string) ([]target, error) {
	var devices []sysfs.Device
	for _, name := range disks {
		d := sysfs.Device(filepath.Join(s.sys, name))
		if d.Attribute("dev") == "" {
			return nil, fmt.Errorf("disk %q: %w", name, redoubt.ErrNotFound)
		}
		// A loop device writes through the file system beneath it, so only a flush needs to include it.
		devices = s.appendStack(devices, d, mode == Freeze)
	}
	var fileSystems, volumes []target
	paused := map[string]bool{}
	for _, d := range devices {
		if mode == Pause && s.maySuspend(d) {
			volumes = append(volumes, target{kindVolume, d.Attribute("dev")})
			for _, upper := range append(d.Above(), d) {
				paused[upper.Name()] = true
			}
		}
	}
	for _, d := range devices {
		for _, m := range s.mounts {
			if t := (target{kindFileSystem, m.Number}); !paused[d.Name()] && !slices.Contains(fileSystems, t) && isMountOf(m, d) {
				fileSystems = append(fileSystems, t)
			}
		}
	}
	return append(fileSystems, volumes...), nil // the volumes need not wait for the flushes
}

// appendStack appends the devices that store their data on d, and then d, unless they are in the list.
func (s storage) appendStack(list []sysfs.Device, d sysfs.Device, withLoops bool) []sysfs.Device {
	var visit func(sysfs.Device)
	seen := map[string]bool{}
	for _, listed := range list {
		seen[listed.Name()] = true
	}
	visit = func(d sysfs.Device) {
		if seen[d.Name()] {
			return
		}
		seen[d.Name()] = true
		for _, upper := range d.Above() {
			visit(upper)
		}
		for _, l := range s.loops {
			if withLoops && s.stores(d, l.File) {
				visit(sysfs.Device(filepath.Join(s.sys, filepath.Base(l.Node))))
			}
		}
		list = append(list, d)
	}
	visit(d)
	return list
}

// maySuspend reports whether d is a top volume without swap. Suspending swap could stop any process
// that allocates memory.
func (s storage) maySuspend(d sysfs.Device) bool {
	if !isVolume(d) || slices.ContainsFunc(d.Above(), isVolume) {
		return false
	}
	return !slices.ContainsFunc(s.appendStack(nil, d, true), func(upper sysfs.Device) bool {
		return slices.ContainsFunc(s.swaps, func(swap string) bool { return s.stores(upper, swap) })
	})
}

func isVolume(d sysfs.Device) bool { return d.Attribute("dm/name") != "" }

// stores reports whether path is d's node, or a file in d's file system.
func (s storage) stores(d sysfs.Device, path string) bool {
	var closest sysfs.Mount
	for _, m := range s.mounts {
		if len(m.Point) >= len(closest.Point) && strings.HasPrefix(path, strings.TrimSuffix(m.Point, "/")+"/") {
			closest = m
		}
	}
	return path == d.Node() || isMountOf(closest, d)
}

// isMountOf needs both tests: Btrfs has a number of its own, and the source /dev/root does not exist.
func isMountOf(m sysfs.Mount, d sysfs.Device) bool {
	return m.Source == d.Node() || !strings.HasPrefix(m.Number, "0:") && m.Number == d.Attribute("dev")
}

// kernelNode returns the kernel's path of a block device, such as /dev/dm-0, and other paths unchanged.
func kernelNode(path string) string {
	var st unix.Stat_t
	if strings.HasPrefix(path, "/dev/") && unix.Stat(path, &st) == nil && st.Mode&unix.S_IFMT == unix.S_IFBLK {
		return sysfs.Find(st.Rdev).Node()
	}
	return path
}
