package freeze

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/sysfs"
)

// freezeMount writes the file system at path out and holds further writes back.
// It blocks as long as the disk behind it needs. EBUSY: it is frozen already,
// by somebody else.
func freezeMount(path string) error {
	err := request(path, sysfs.FIFREEZE)
	switch {
	case errors.Is(err, unix.EBUSY):
		return mountError("freeze", path, err, "another program has frozen the file system; if that program has ended, run fsfreeze --unfreeze")
	case errors.Is(err, unix.EOPNOTSUPP):
		return mountError("freeze", path, err, "this file system cannot be frozen")
	case err != nil:
		return mountError("freeze", path, err, "freezing needs CAP_SYS_ADMIN")
	}
	return nil
}

// thawMount lets the file system at path go on. One that is not frozen, or is
// not mounted any more, is as good.
func thawMount(path string) error {
	err := request(path, sysfs.FITHAW)
	if err == nil || errors.Is(err, unix.EINVAL) || errors.Is(err, unix.ENOENT) || errors.Is(err, unix.EOPNOTSUPP) || errors.Is(err, unix.ENOTTY) {
		return nil
	}
	return mountError("thaw", path, err, "run fsfreeze --unfreeze "+path+" immediately")
}

func request(path string, req uint) error {
	f, err := os.OpenFile(path, os.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW, 0)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()
	return unix.IoctlSetInt(int(f.Fd()), req, 0)
}

// checkMount refuses what is no mount point, and file systems that the daemon
// itself writes to.
func checkMount(path string, own []string) error {
	on, err := mounted(path)
	switch {
	case err != nil:
		return mountError("freeze", path, err, "check the spelling of the path in source.groups[].hooks.mounts, and that it is mounted")
	case path == "/":
		return holdsSystem(path)
	case !on:
		return mountError("freeze", path, fmt.Errorf("the path is not a mount point: %w", redoubt.ErrInvalid), "mount the file system, or correct source.groups[].hooks.mounts")
	}
	here, err := placeOf(path, unix.O_NOFOLLOW)
	if err != nil {
		return mountError("freeze", path, err, "")
	}
	if root, err := placeOf("/", 0); err == nil && root.device == here.device {
		return holdsSystem(path)
	}
	for _, p := range own {
		for p = filepath.Clean(p); ; p = filepath.Dir(p) {
			if there, err := placeOf(p, 0); err == nil {
				if there.device == here.device {
					return mountError("freeze", path, fmt.Errorf("%s, which redoubtd writes to, is on this file system: %w", p, redoubt.ErrInvalid), "redoubtd must be able to write during a freeze: move that path to another file system, or remove the mount point from hooks.mounts")
				}
				break
			}
			if p == "/" || p == "." {
				break
			}
		}
	}
	return nil
}

func holdsSystem(path string) error {
	return mountError("freeze", path, fmt.Errorf("the mount point is on the root file system: %w", redoubt.ErrInvalid), "the root file system is never frozen, because redoubtd itself would hang")
}

// mounted reports whether path is a mount point.
func mounted(path string) (bool, error) {
	here, err := placeOf(path, unix.O_NOFOLLOW)
	above, aboveErr := placeOf(filepath.Dir(path), unix.O_NOFOLLOW)
	return path == "/" || here.mount != above.mount, errors.Join(err, aboveErr)
}

func mountError(op, path string, err error, hint string) error {
	return &redoubt.Error{Op: op + " file system", Object: path, Err: err, Hint: hint}
}
