package check

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/sysfs"
)

// dropScratch unmounts dir and what lies below it, and removes it. A file system that is
// still busy is detached: it goes when its last user has.
func dropScratch(dir string) error {
	mounts, err := mountsAt(dir)
	if err != nil {
		return err
	}
	var errs []error
	for _, m := range slices.Backward(mounts) { // the last mounted first
		if err := unix.Unmount(m, unix.MNT_DETACH|unix.UMOUNT_NOFOLLOW); err != nil {
			errs = append(errs, &redoubt.Error{Op: "unmount", Object: m, Err: err, Hint: "a recovery check left this file system mounted; unmount it with umount"})
		}
	}
	if len(errs) > 0 { // never remove files through a mount
		return errors.Join(errs...)
	}
	return os.RemoveAll(dir)
}

// mountsAt lists dir, if something is mounted on it, and the mount points in it, in the order in which they came.
func mountsAt(dir string) (out []string, err error) {
	dir, err = filepath.EvalSymlinks(dir)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	mounts, err := sysfs.Mounts()
	for _, m := range mounts {
		if m.Point == dir || strings.HasPrefix(m.Point, dir+"/") {
			out = append(out, m.Point)
		}
	}
	return out, err
}
