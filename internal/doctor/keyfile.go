package doctor

import (
	"cmp"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt/internal/base/sysfs"
	"github.com/redoubt-dr/redoubt/internal/safeguard/keyring"
	"github.com/redoubt-dr/redoubt/internal/site/config"
)

// maxKeyFile is the size of the largest file that is searched for a key.
const maxKeyFile = 4096

// KeyFiles reports the keys that a thief would get together with a node's encrypted data.
func KeyFiles(c *config.Config) (out Findings) {
	const guide = `follow "Move a node's key to another device" in docs/guides/encryption.md`
	path := cmp.Or(c.Target.KeyFile, filepath.Join(c.Identity, keyring.FileName))
	inUse, err := os.Stat(path)
	if err != nil { // Health reports this, and another key file may be the only copy.
		return nil
	}
	if shareDevice(path, c.DataDir) {
		level := Note // Every site starts like this.
		if c.Target.KeyFile != "" {
			level = Warning
		}
		out = Found(Encryption, level, "the key file "+path+" is on the same device as data_dir, so a thief of that device can read the data", guide)
	}
	for _, dir := range []string{c.Identity, c.DataDir} {
		entries, _ := os.ReadDir(dir) // other checks report an unreadable directory
		for _, e := range entries {
			other := filepath.Join(dir, e.Name())
			fi, err := os.Stat(other)
			if err != nil || os.SameFile(fi, inUse) || !holdsKey(other, fi) {
				continue
			}
			out = append(out, Found(Encryption, Warning, other+" is not this node's key file, but holds a key that may open its data",
				"if it is the recovery key, store it away from the site; otherwise "+guide)...)
		}
	}
	return out
}

func holdsKey(path string, fi os.FileInfo) bool {
	if !fi.Mode().IsRegular() || fi.Size() == 0 || fi.Size() > maxKeyFile {
		return false
	}
	_, err := keyring.ReadKeyFile(path)
	return err == nil
}

// shareDevice reports whether two files are on one file system, or on partitions or volumes of one disk.
func shareDevice(a, b string) bool {
	disks := disksOf(a)
	return slices.ContainsFunc(disksOf(b), func(d sysfs.Device) bool { return slices.Contains(disks, d) })
}

func disksOf(path string) []sysfs.Device {
	var st unix.Statx_t
	if unix.Statx(unix.AT_FDCWD, path, 0, unix.STATX_MNT_ID, &st) != nil {
		return nil
	}
	major, minor := st.Dev_major, st.Dev_minor
	// Each Btrfs subvolume has a device number of its own, which names no disk.
	if source := mountSource(st.Mnt_id); major == 0 && strings.HasPrefix(source, "/dev/") {
		if unix.Statx(unix.AT_FDCWD, source, 0, unix.STATX_TYPE, &st) == nil && st.Mode&unix.S_IFMT == unix.S_IFBLK {
			major, minor = st.Rdev_major, st.Rdev_minor
		}
	}
	return sysfs.Find(unix.Mkdev(major, minor)).Disks()
}

// mountSource returns what is mounted under a mount ID, or "" if that is unknown.
func mountSource(id uint64) string {
	mounts, _ := sysfs.Mounts()
	for _, m := range mounts {
		if m.ID == strconv.FormatUint(id, 10) {
			return m.Source
		}
	}
	return ""
}
