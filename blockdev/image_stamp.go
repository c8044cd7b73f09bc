package blockdev

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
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

// StampOf returns the stamp of the file or block device at path.
func StampOf(path string) (Stamp, error) {
	var st unix.Stat_t
	if err := unix.Stat(path, &st); err != nil {
		return Stamp{}, &os.PathError{Op: "stat", Path: path, Err: err}
	}
	return stampOf(&st), nil
}

// WrittenSince reports whether the stamps show a write between before and s. If they show
// none but are not equal either, it is not known whether there was one.
func (s Stamp) WrittenSince(before Stamp) bool {
	return s.Counter == before.Counter && (s.Modified != before.Modified || s.Sectors != before.Sectors)
}

func stampOf(st *unix.Stat_t) Stamp {
	if st.Mode&unix.S_IFMT != unix.S_IFBLK {
		return Stamp{Modified: st.Mtim.Nano(), Changed: st.Ctim.Nano()}
	}
	// The directory is created again with the device, and has a new inode then. A loop
	// device keeps its directory and gets a new sequence number.
	sys := sysfsDir(st)
	var dir unix.Stat_t
	_ = unix.Stat(sys, &dir)
	counter := fmt.Sprint(bootID(), " ", filepath.Base(sys), " ", dir.Ino, " ", sysfsFields(sys, "diskseq"))
	return Stamp{Counter: counter, Sectors: writtenSectors(sys)}
}

func sysfsDir(device *unix.Stat_t) string {
	return fmt.Sprintf("/sys/dev/block/%d:%d", unix.Major(device.Rdev), unix.Minor(device.Rdev))
}

func sysfsFields(dir, name string) []string {
	b, _ := os.ReadFile(filepath.Join(dir, name)) // without sysfs the stamp never changes
	return strings.Fields(string(b))
}

func writtenSectors(dir string) (sum uint64) {
	const written, discarded = 6, 13 // see Documentation/block/stat.rst in Linux
	for i, field := range sysfsFields(dir, "stat") {
		if n, err := strconv.ParseUint(field, 10, 64); err == nil && (i == written || i == discarded) {
			sum += n
		}
	}
	return sum
}

// partitionWrites returns how many sectors were written through each partition of a device, by name.
// Old kernels count writes through the whole disk there too. Those with diskseq (Linux 5.15) do not.
func (im *Image) partitionWrites() map[string]uint64 {
	var st unix.Stat_t
	if !im.device || unix.Fstat(im.fd, &st) != nil || len(sysfsFields(sysfsDir(&st), "diskseq")) == 0 {
		return nil
	}
	sectors := map[string]uint64{}
	files, _ := filepath.Glob(sysfsDir(&st) + "/*/partition") // the pattern is valid
	for _, file := range files {
		dir := filepath.Dir(file)
		sectors[filepath.Base(dir)] = writtenSectors(dir)
	}
	return sectors
}

// stampsAtOnce reports whether the stamp is final as soon as a write returns. That of a
// device, or of a file on a server, changes when the page cache is written back.
func (im *Image) stampsAtOnce() bool {
	const zfsSuperMagic = 0x2fc12fc1
	var st unix.Statfs_t
	if im.device || unix.Fstatfs(im.fd, &st) != nil {
		return false
	}
	switch uint32(st.Type) {
	case unix.EXT4_SUPER_MAGIC, unix.XFS_SUPER_MAGIC, unix.BTRFS_SUPER_MAGIC, unix.F2FS_SUPER_MAGIC, unix.TMPFS_MAGIC, zfsSuperMagic:
		return true
	}
	return false
}
