package imagewatch

import (
	"fmt"
	"maps"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt/internal/base/sysfs"
)

// Stamp is the metadata that changes when a file or block device is written. A stamp that
// has changed is a reason to compare content, and no proof that it differs.
type Stamp struct {
	// Modified and Changed are a file's mtime and ctime in Unix nanoseconds.
	Modified int64 `json:"mtime,omitempty"`
	Changed  int64 `json:"ctime,omitempty"`
	// Sectors counts what was written to a device and discarded. Counter identifies that
	// count, which restarts when the host does or when the device is set up again.
	Sectors uint64 `json:"sectors,omitempty"`
	Counter string `json:"counter,omitempty"`
}

// StampOf returns the stamp of the file or block device that st describes.
func StampOf(st *unix.Stat_t) Stamp {
	if st.Mode&unix.S_IFMT != unix.S_IFBLK {
		return Stamp{Modified: st.Mtim.Nano(), Changed: st.Ctim.Nano()}
	}
	// The directory is created again with the device, and has a new inode then. A loop
	// device keeps its directory and gets a new sequence number.
	device := sysfs.Find(st.Rdev)
	var dir unix.Stat_t
	_ = unix.Stat(string(device), &dir) // without sysfs the stamp never changes
	counter := fmt.Sprintf("%s %d:%d %d [%s]", sysfs.BootID(), unix.Major(st.Rdev), unix.Minor(st.Rdev), dir.Ino, device.Attribute("diskseq"))
	return Stamp{Counter: counter, Sectors: device.Sectors().Changed()}
}

// WrittenSince reports whether the stamps show a write between before and s. If they show
// none but are not equal either, it is not known whether there was one.
func (s Stamp) WrittenSince(before Stamp) bool {
	return s.Counter == before.Counter && (s.Modified != before.Modified || s.Sectors != before.Sectors)
}

// UpperWrites counts the sectors that were changed through each partition and mapping above a
// device, by name. Such writes cause no notification for the device itself.
type UpperWrites map[string]uint64

// UpperWritesOf returns the present counts. A regular file has none.
func UpperWritesOf(st *unix.Stat_t) UpperWrites {
	if st.Mode&unix.S_IFMT != unix.S_IFBLK {
		return nil
	}
	device, counts := sysfs.Find(st.Rdev), UpperWrites{}
	if device.Attribute("ro") == "1" { // such as the origin of thin volumes, which write elsewhere
		return nil
	}
	for _, upper := range device.Above() {
		// Old kernels count writes through the whole disk in its partitions too. Those with diskseq (Linux 5.15) do not.
		if whole := upper.Whole(); whole == upper || whole.Attribute("diskseq") != "" {
			counts[upper.Name()] = upper.Sectors().Changed()
		}
	}
	return counts
}

// Since returns the name of a device that was written to after before, or "". It also reports
// whether a device has been removed, and with it the count of its last writes.
func (u UpperWrites) Since(before UpperWrites) (written string, lost bool) {
	for name, was := range before {
		now, exists := u[name]
		lost = lost || !exists || now < was
	}
	for _, name := range slices.Sorted(maps.Keys(u)) {
		if u[name] > 0 && u[name] != before[name] {
			return name, lost
		}
	}
	return "", lost
}
