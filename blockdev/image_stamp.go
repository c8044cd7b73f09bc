package blockdev

import (
	"os"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt/internal/base/imagewatch"
)

// StampOf returns the stamp of the file or block device at path.
func StampOf(path string) (imagewatch.Stamp, error) {
	var st unix.Stat_t
	if err := unix.Stat(path, &st); err != nil {
		return imagewatch.Stamp{}, &os.PathError{Op: "stat", Path: path, Err: err}
	}
	return imagewatch.StampOf(&st), nil
}

// upperWrites returns the counts of a device's partitions.
func (im *Image) upperWrites() imagewatch.UpperWrites {
	var st unix.Stat_t
	if !im.device || unix.Fstat(im.fd, &st) != nil {
		return nil
	}
	return imagewatch.UpperWritesOf(&st)
}

// stampsAtOnce reports whether the stamp is final as soon as a write returns. That of a
// device, or of a file on a server, changes when the page cache is written back.
func (im *Image) stampsAtOnce() bool {
	const zfsSuperMagic = 0x2fc12fc1
	return im.isFileOn(unix.EXT4_SUPER_MAGIC, unix.XFS_SUPER_MAGIC, unix.BTRFS_SUPER_MAGIC, unix.F2FS_SUPER_MAGIC, unix.TMPFS_MAGIC, zfsSuperMagic)
}

// isFileOn reports whether the image is a file on one of these types of file system.
func (im *Image) isFileOn(types ...uint32) bool {
	var st unix.Statfs_t
	return !im.device && unix.Fstatfs(im.fd, &st) == nil && slices.Contains(types, uint32(st.Type))
}
