package filetree

import (
	"errors"
	"os"
	"path"

	"golang.org/x/sys/unix"
)

// Remove removes a file or an empty directory at a relative path in dir, provided that it still has
// the given inode number. It neither follows symbolic links nor enters another mount. The parent
// keeps its modification time, which a restore has just set.
func Remove(dir *os.File, name string, inode uint64) error {
	parent, err := openBelow(dir, path.Dir(name), unix.O_RDONLY|unix.O_DIRECTORY)
	if err != nil {
		return err
	}
	defer parent.Close()
	var is, above unix.Stat_t
	fd, how := int(parent.Fd()), 0
	if err := errors.Join(unix.Fstat(fd, &above), unix.Fstatat(fd, path.Base(name), &is, unix.AT_SYMLINK_NOFOLLOW)); err != nil {
		return err
	}
	if is.Ino != inode {
		return errReplaced
	}
	if is.Mode&unix.S_IFMT == unix.S_IFDIR {
		how = unix.AT_REMOVEDIR
	}
	if err := unix.Unlinkat(fd, path.Base(name), how); err != nil {
		return err
	}
	_ = unix.UtimesNano(PathOf(parent), []unix.Timespec{above.Atim, above.Mtim}) // only its owner may do this
	return nil
}
