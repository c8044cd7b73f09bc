package blockdev

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
)

// loop is a loop device, and the part of a file that it shows.
type loop struct {
	device string
	file   string
	part   redoubt.Extent
}

// loopList has the writable loop devices by the names of their files.
type loopList map[string][]loop

func writableLoops() loopList {
	list := loopList{}
	attached, _ := filepath.Glob("/sys/block/loop*/loop") // the pattern is valid
	for _, path := range attached {
		dir := filepath.Dir(path)
		if l := readLoop(dir); l.file != "" && sysfsNumber(dir, "ro") == 0 {
			list[l.file] = append(list[l.file], l)
		}
	}
	return list
}

// readLoop describes the device with this sysfs directory. The file is empty unless it is an
// attached loop device, or a partition of one.
func readLoop(dir string) loop {
	part := redoubt.Extent{Len: sysfsNumber(dir, "size") * redoubt.SectorSize}
	if sysfsNumber(dir, "partition") > 0 {
		part.Off, dir = sysfsNumber(dir, "start")*redoubt.SectorSize, filepath.Dir(dir)
	}
	part.Off += sysfsNumber(dir, "loop/offset")
	file, _ := os.ReadFile(filepath.Join(dir, "loop/backing_file")) // other devices have none
	return loop{device: "/dev/" + filepath.Base(dir), file: strings.TrimSuffix(string(file), "\n"), part: part}
}

// sysfsNumber returns 0 for a missing attribute.
func sysfsNumber(dir, name string) uint64 {
	n, _ := strconv.ParseUint(strings.Join(sysfsFields(dir, name), ""), 10, 64)
	return n
}

// over returns a loop device over the file with that name, or "".
func (list loopList) over(name string) string {
	if len(list[name]) == 0 {
		return ""
	}
	return list[name][0].device
}

// sharing returns another loop device that shows some of the same bytes as a device, or "".
func (list loopList) sharing(device *unix.Stat_t) string {
	dir, err := filepath.EvalSymlinks(sysfsDir(device))
	if err != nil {
		return ""
	}
	own := readLoop(dir)
	if strings.HasSuffix(own.file, " (deleted)") { // several files can have had that name
		return ""
	}
	for _, other := range list[own.file] {
		if other.device != own.device && !other.part.Intersect(own.part).Empty() {
			return other.device
		}
	}
	return ""
}
