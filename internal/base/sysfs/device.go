// Package sysfs reads what Linux publishes in /sys and /proc about block devices and mounts.
//
// Not every kernel and kind of device has every attribute, so a missing one reads as empty or zero.
package sysfs

import (
	"fmt"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// BootID identifies this start of the host.
func BootID() string { return read("/proc/sys/kernel/random/boot_id") }

// Device is the directory of a block device in /sys.
type Device string

// Find returns the device with a number, such as the Rdev of its node.
func Find(number uint64) Device {
	return resolve(fmt.Sprintf("/sys/dev/block/%d:%d", unix.Major(number), unix.Minor(number)))
}

// Match returns the whole disks whose names match a valid pattern of filepath.Match.
func Match(pattern string) []Device { return resolveAll("/sys/block/" + pattern) }

var nvmePath = regexp.MustCompile(`^(nvme\d+)c\d+(n\d+)$`)

// NVMeNamespace returns the disk that an NVMe path leads to, such as nvme0n2 for nvme0c1n2. It returns
// any other name unchanged.
func NVMeNamespace(name string) string { return nvmePath.ReplaceAllString(name, "$1$2") }

// Name returns the kernel's name of the device, such as "sda1".
func (d Device) Name() string { return filepath.Base(string(d)) }

// Node returns the device node that the kernel creates.
func (d Device) Node() string { return "/dev/" + d.Name() }

// Attribute returns the text of a file in the device's directory.
func (d Device) Attribute(name string) string { return read(filepath.Join(string(d), name)) }

func (d Device) number(name string) uint64 {
	n, _ := strconv.ParseUint(d.Attribute(name), 10, 64)
	return n
}

// Whole returns the disk that d is a partition of, or else d.
func (d Device) Whole() Device {
	if d.number("partition") == 0 {
		return d
	}
	return Device(filepath.Dir(string(d)))
}

// Sectors counts the changes to a device, once they have left the page cache.
type Sectors struct {
	Written, Discarded uint64
	// Counted is false if the kernel does not keep both counts for the device.
	Counted bool
}

// Changed returns the sum of both counts.
func (s Sectors) Changed() uint64 { return s.Written + s.Discarded }

// Sectors returns the counts since the device was set up.
func (d Device) Sectors() Sectors {
	const reads, written, discarded = 0, 6, 13 // see Documentation/block/stat.rst in Linux
	var stat [discarded + 1]uint64
	fields := strings.Fields(d.Attribute("stat"))
	for i := range min(len(fields), len(stat)) {
		stat[i], _ = strconv.ParseUint(fields[i], 10, 64)
	}
	// The device mapper of older kernels counts regardless of the setting.
	off := stat[reads] == 0 && d.Whole().Attribute("queue/iostats") == "0"
	return Sectors{stat[written], stat[discarded], len(fields) > discarded && !off}
}

// Above returns the device's partitions, and the mappings on top of it and of those.
func (d Device) Above() (devices []Device) {
	for _, upper := range append(resolveAll(string(d)+"/"+d.Name()+"*"), resolveAll(string(d)+"/holders/*")...) {
		devices = append(append(devices, upper), upper.Above()...)
	}
	return devices
}

// Below returns the devices that d is directly mapped onto.
func (d Device) Below() []Device { return resolveAll(string(d) + "/slaves/*") }

// Lowest is like Disks, but returns the partitions that it ends at, and not their whole disks.
func (d Device) Lowest() (devices []Device) {
	for _, lower := range d.Whole().Below() {
		devices = append(devices, lower.Lowest()...)
	}
	if devices == nil {
		return []Device{d}
	}
	return devices
}

// Disks follows d through partitions, LVM and RAID down to whole disks. A device that sysfs does not
// list counts as a disk.
func (d Device) Disks() (disks []Device) {
	for _, lower := range d.Lowest() {
		disks = append(disks, lower.Whole())
	}
	return disks
}

func resolve(link string) Device {
	if dir, err := filepath.EvalSymlinks(link); err == nil {
		return Device(dir)
	}
	return Device(link)
}

func resolveAll(pattern string) (devices []Device) {
	links, _ := filepath.Glob(pattern) // the patterns are valid
	for _, link := range links {
		devices = append(devices, resolve(link))
	}
	return devices
}

// read avoids package os, which would add the file to Go's poller. That doubles the system calls and
// wakes another thread, and a protected server reads dozens of attributes for each cut.
func read(path string) string {
	fd, err := unix.Open(path, unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return ""
	}
	defer func() { _ = unix.Close(fd) }()
	var text []byte
	var part [512]byte
	for {
		if n, err := unix.Read(fd, part[:]); n > 0 {
			text = append(text, part[:n]...)
		} else if err != unix.EINTR {
			return strings.TrimSuffix(string(text), "\n")
		}
	}
}
