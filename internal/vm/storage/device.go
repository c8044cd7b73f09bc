package storage

import (
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// blockDevice is the directory of a device in /sys.
type blockDevice string

func findDevice(number uint64) blockDevice {
	return resolveDevice(fmt.Sprintf("/sys/dev/block/%d:%d", unix.Major(number), unix.Minor(number)))
}

func resolveDevice(link string) blockDevice {
	if dir, err := filepath.EvalSymlinks(link); err == nil {
		return blockDevice(dir)
	}
	return blockDevice(link)
}

func (d blockDevice) name() string { return filepath.Base(string(d)) }

// node returns the device node that the kernel creates.
func (d blockDevice) node() string { return "/dev/" + d.name() }

func (d blockDevice) attribute(name string) string { return readAttribute(string(d) + "/" + name) }

// Fields of the attribute "stat"; see Documentation/block/stat.rst in Linux.
const sectorsWritten, sectorsDiscarded = 6, 13

func (d blockDevice) counter(field int) (n int64) {
	if fields := strings.Fields(d.attribute("stat")); field < len(fields) {
		n, _ = strconv.ParseInt(fields[field], 10, 64)
	}
	return n
}

// changedSectors counts writes once they have left the page cache.
func (d blockDevice) changedSectors() int64 {
	return d.counter(sectorsWritten) + d.counter(sectorsDiscarded)
}

// above returns the device's partitions, and the mappings on top of it and of those.
func (d blockDevice) above() (devices []blockDevice) {
	for _, link := range append(glob(string(d)+"/"+d.name()+"*"), glob(string(d)+"/holders/*")...) {
		upper := resolveDevice(link)
		devices = append(append(devices, upper), upper.above()...)
	}
	return devices
}

// mountedPart returns d or a device above it that is mounted in any namespace, or "". Even a read-only
// mount replays the journal.
func (d blockDevice) mountedPart() string {
	for _, part := range append(d.above(), d) {
		for _, kind := range []string{"ext4", "xfs", "f2fs", "btrfs/*/devices"} {
			if len(glob("/sys/fs/"+kind+"/"+part.name())) > 0 {
				return part.node()
			}
		}
	}
	return ""
}

// writeCounts lists devices as NODE=SECTORS, separated by spaces. Unlike a map, it is comparable.
type writeCounts string

// writesFromAbove returns the partitions and mappings that have been written to.
func (d blockDevice) writesFromAbove() (counts writeCounts) {
	if d.attribute("ro") == "1" { // such as the origin of thin volumes, which write elsewhere
		return ""
	}
	for _, upper := range d.above() {
		// Old kernels count writes through the whole disk in its partitions too. Those with diskseq (Linux 5.15) do not.
		isOwnCount := upper.attribute("partition") == "" || upper.attribute("../diskseq") != ""
		if n := upper.changedSectors(); n > 0 && isOwnCount {
			counts += writeCounts(fmt.Sprintf("%s=%d ", upper.node(), n))
		}
	}
	return counts
}

// writtenSince returns a device whose count has changed, or "".
func (c writeCounts) writtenSince(before writeCounts) string {
	for count := range strings.FieldsSeq(string(c)) {
		if !slices.Contains(strings.Fields(string(before)), count) {
			node, _, _ := strings.Cut(count, "=")
			return node
		}
	}
	return ""
}

func glob(pattern string) []string {
	paths, _ := filepath.Glob(pattern) // the patterns are valid
	return paths
}
