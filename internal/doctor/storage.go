package doctor

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt/admin"
	"github.com/redoubt-dr/redoubt/source"
)

// A file system is full below minFree, and nearly full below both lowFree and a twentieth of its size.
const (
	minFree = 64 << 20
	lowFree = 20 << 30
)

func (c *Computer) dataDir(context.Context) Findings {
	dir := c.Config.DataDir
	if found := c.unmounted(dir); found != nil {
		return found
	}
	var st unix.Statfs_t
	switch err := unix.Statfs(dir, &st); {
	case errors.Is(err, fs.ErrNotExist):
		return Found(Mounts, Warning, "data_dir "+dir+" does not exist", "if redoubtd has run here before, mount or restore the directory before you start it; otherwise redoubtd creates it")
	case err != nil:
		return Found(Mounts, Problem, fmt.Sprintf("cannot examine data_dir %s: %v", dir, err), "run this command as root; check the file system with dmesg and findmnt")
	}
	found := checkFileSystem(dir, &st)
	if st.Type == unix.TMPFS_MAGIC {
		found = append(found, Found(Mounts, Warning, "data_dir "+dir+" is in memory (tmpfs), so a reboot deletes it", "stop redoubtd, and move data_dir to a disk")...)
	}
	return slices.Concat(found, Passed(Mounts, "data_dir %s is mounted", dir))
}

// groupDirectories checks each file system once, and leaves that of data_dir to dataDir.
func (c *Computer) groupDirectories(context.Context) (out Findings) {
	if c.Directories == nil {
		return nil
	}
	seen := map[uint64]bool{}
	isNew := func(dir string) bool {
		var st unix.Stat_t
		if unix.Stat(dir, &st) != nil || seen[st.Dev] { // The group's own error names a missing directory.
			return false
		}
		seen[st.Dev] = true
		return true
	}
	isNew(c.Config.DataDir)
	for _, dir := range slices.Compact(slices.Sorted(slices.Values(c.Directories()))) {
		var st unix.Statfs_t
		if _, err := os.Stat(dir); err != nil {
			out = append(out, c.unmounted(dir)...)
		} else if isNew(dir) && unix.Statfs(dir, &st) == nil {
			out = append(out, checkFileSystem(dir, &st)...)
		}
	}
	return out
}

// unmounted reports a file system that should be mounted at or above dir, and is not.
func (c *Computer) unmounted(dir string) Findings {
	at := (&source.Config{DataDir: dir, Fstab: c.Fstab}).Unmounted()
	if at == "" {
		return nil
	}
	return Found(Mounts, Problem, c.Fstab+" lists a file system for "+at+", but it is not mounted", "run mount "+at+", then systemctl restart redoubtd")
}

func checkFileSystem(dir string, st *unix.Statfs_t) Findings {
	const enlarge = "enlarge the file system or delete other files on it; never delete files of Redoubt by hand"
	free, size := st.Bavail*uint64(st.Bsize), st.Blocks*uint64(st.Bsize)
	amount := fmt.Sprintf("%s of %s free", admin.FormatSize(free), admin.FormatSize(size))
	switch {
	case st.Flags&unix.ST_RDONLY != 0:
		return Found(Mounts, Problem, dir+" is read-only",
			"look for disk errors with dmesg, and mount the file system for writing; under systemd, also check ReadWritePaths= with systemctl cat redoubtd")
	case size == 0: // Some network file systems report no sizes.
		return nil
	case free < minFree:
		return Found(Space, Problem, "the file system of "+dir+" is full: "+amount, enlarge)
	case st.Files > 0 && st.Ffree == 0:
		return Found(Space, Problem, "the file system of "+dir+" has no free inodes", enlarge)
	case free < min(lowFree, size/20):
		return Found(Space, Warning, "the file system of "+dir+" is nearly full: "+amount, enlarge)
	}
	return Passed(Space, "%s has %s", dir, amount)
}
