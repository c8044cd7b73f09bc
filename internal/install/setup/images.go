package setup

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

// PrepareImages checks that each disk of a group to adopt exists and has its previous size, or
// creates it. Every disk must be one of w. It returns the files that it created, even with an error.
func PrepareImages(disks []*adminv1.ConfiguredDisk, w *adminv1.WaitingGroup, create bool) (created []string, _ error) {
	for _, d := range disks {
		size := w.Disks[slices.IndexFunc(w.Disks, func(k *adminv1.WaitingDisk) bool { return k.Name == d.Name })].Size
		_, err := os.Lstat(d.Path)
		missing := &redoubt.Error{Op: "find disk", Object: d.Path, Err: redoubt.ErrNotFound}
		switch {
		case !errors.Is(err, fs.ErrNotExist):
			if err := checkSize(d, size); err != nil {
				return created, err
			}
			continue
		case !w.FailedOver:
			missing.Hint = fmt.Sprintf("if the disk is lost, run redoubt failover unplanned %[1]s and redoubt failover commit %[1]s at the secondary site, then run this command with --create", w.Name)
		case strings.HasPrefix(d.Path, "/dev/"):
			missing.Hint = fmt.Sprintf("create a block device of %d bytes at this path", size)
		case !create:
			missing.Hint = "check the path, or add --create to create an empty image"
		default:
			f, err := os.OpenFile(d.Path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
			if err != nil {
				return created, &redoubt.Error{Op: "create image", Err: err, Hint: "check that the image's directory exists"}
			}
			created = append(created, d.Path)
			if err := errors.Join(f.Truncate(int64(size)), f.Sync(), f.Close(), vfs.OS.SyncDir(filepath.Dir(d.Path))); err != nil {
				return created, err
			}
			continue
		}
		return created, missing
	}
	return created, nil
}

func checkSize(d *adminv1.ConfiguredDisk, want uint64) error {
	f, err := os.OpenFile(d.Path, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	size, err := f.Seek(0, io.SeekEnd)
	if err != nil || uint64(size) == want {
		return err
	}
	return &redoubt.Error{Op: "use", Object: d.Path, Err: fmt.Errorf("the image has %d bytes, but disk %s needs exactly %d: %w", size, d.Name, want, redoubt.ErrInvalid),
		Hint: "use an image, a partition or a logical volume of exactly that size; you can enlarge the disk with redoubt disk grow after the failback"}
}
