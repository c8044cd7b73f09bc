package sysfs

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// Mount is a line of mountinfo; see proc_pid_mountinfo(5).
type Mount struct {
	ID     string
	Parent string // the ID of the mount that holds Point
	Number string // MAJOR:MINOR of the file system
	Point  string
	Source string // such as a device node

	Root          string // the directory of the file system that Point shows
	Type, Options string // of the file system
}

// Mounts returns the mounts in this process's namespace, oldest first.
func Mounts() ([]Mount, error) {
	text, err := os.ReadFile("/proc/self/mountinfo")
	return ParseMounts(string(text)), err
}

var unescaper = strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`)

// Unescape decodes the octal escapes in a field of mountinfo or fstab(5).
func Unescape(field string) string { return unescaper.Replace(field) }

// ParseMounts parses the text of a mountinfo file, and skips malformed lines. Package procfs
// is no substitute: it does not decode escapes, and one malformed line makes it fail.
func ParseMounts(mountinfo string) (mounts []Mount) {
	for line := range strings.Lines(mountinfo) {
		left, right, _ := strings.Cut(line, " - ")
		if l, r := strings.Split(left, " "), strings.Split(right, " "); len(l) > 4 && len(r) > 2 {
			mounts = append(mounts, Mount{ID: l[0], Parent: l[1], Number: l[2], Point: Unescape(l[4]), Source: Unescape(r[1]),
				Root: Unescape(l[3]), Type: r[0], Options: strings.TrimSpace(r[2])})
		}
	}
	return mounts
}

// MountPoints returns where the device nodes or their partitions are mounted, as far as that is known.
func MountPoints(nodes ...string) []string {
	mounts, _ := Mounts()
	return mountPoints(mounts, nodes)
}

func mountPoints(mounts []Mount, nodes []string) (points []string) {
	for _, m := range mounts {
		if slices.ContainsFunc(nodes, func(node string) bool { return m.Source == node || strings.HasPrefix(m.Source, node+"p") }) {
			points = append(points, m.Point)
		}
	}
	slices.Sort(points)
	return slices.Compact(points)
}

// MountsOf returns the mounts of the file system on d.
func MountsOf(d Device) []Mount {
	mounts, _ := Mounts()
	number := d.Attribute("dev")
	return slices.DeleteFunc(mounts, func(m Mount) bool {
		if m.Type == "btrfs" { // It has a number of its own.
			node, _ := filepath.EvalSymlinks(m.Source)
			return node != d.Node()
		}
		return m.Number != number
	})
}

// MountedPart returns the node of d, or of a device above it, that is mounted in any namespace, or "".
func (d Device) MountedPart() string {
	for _, part := range append(d.Above(), d) {
		for _, kind := range []string{"ext4", "xfs", "f2fs", "btrfs/*/devices"} {
			if len(resolveAll("/sys/fs/"+kind+"/"+part.Name())) > 0 {
				return part.Node()
			}
		}
	}
	return ""
}

// The ioctl requests of linux/fs.h that freeze and thaw a mounted file system. Package unix lacks them.
const (
	FIFREEZE = 0xC0045877
	FITHAW   = 0xC0045878
)
