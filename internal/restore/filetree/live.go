package filetree

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"os"
	"path"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
	"google.golang.org/protobuf/types/known/timestamppb"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

// maxLivePath bounds the depth of a live listing, and so its open directories.
const maxLivePath = 4096

var errMountPoint = errors.New("another file system is mounted there")

// Live returns the listing of a relative path in an open directory; an empty name means the directory
// itself. It never follows a symbolic link, enters another mount or opens anything but a directory.
// It keeps the names of the directories that it is in, and nothing else.
func Live(dir *os.File, name string) Listing {
	return func(yield func(*Item, error) bool) {
		parent, err := openBelow(dir, path.Dir(name), unix.O_PATH|unix.O_DIRECTORY)
		if err != nil {
			if !errors.Is(err, unix.ENOENT) {
				yield(liveProblem(".", err), nil)
			}
			return
		}
		defer parent.Close()
		w := liveWalk{yield: yield, buffer: make([]byte, 64<<10)}
		w.visit(parent, path.Base(name), ".")
	}
}

// OpenLive opens a regular file by the rules of Live. If it can, it keeps the access time, because
// changing that is a write to the protected disk.
func OpenLive(dir *os.File, name string) (*os.File, error) {
	found, err := openBelow(dir, name, unix.O_PATH)
	if err != nil {
		return nil, err
	}
	defer found.Close()
	if info, err := found.Stat(); err != nil || !info.Mode().IsRegular() {
		return nil, cmp.Or(err, errors.New("it is no longer a regular file"))
	}
	f, err := os.OpenFile(PathOf(found), os.O_RDONLY|unix.O_NOATIME, 0)
	if errors.Is(err, unix.EPERM) {
		return os.Open(PathOf(found))
	}
	return f, err
}

// openBelow opens a relative path without following symbolic links or entering another mount.
func openBelow(dir *os.File, name string, flags int) (*os.File, error) {
	first, rest, deeper := strings.Cut(name, "/")
	how := flags
	if deeper {
		how = unix.O_PATH | unix.O_DIRECTORY
	}
	fd, err := unix.Openat(int(dir.Fd()), first, how|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	f := os.NewFile(uintptr(fd), first)
	var is unix.Statx_t
	if err = unix.Statx(fd, "", unix.AT_EMPTY_PATH, 0, &is); err == nil && first != "." && is.Attributes&unix.STATX_ATTR_MOUNT_ROOT != 0 {
		err = errMountPoint
	}
	if err == nil && !deeper {
		return f, nil
	}
	defer f.Close()
	if err != nil {
		return nil, err
	}
	return openBelow(f, rest, flags)
}

func liveProblem(name string, err error) *Item {
	err = WithoutPath(err)
	i := problemItem(name, err.Error())
	i.Live, i.Mount = true, errors.Is(err, errMountPoint)
	return i
}

type liveWalk struct {
	yield  func(*Item, error) bool
	buffer []byte
}

// visit yields an entry of parent under the path as, and everything in it. It reports whether to go on.
func (w liveWalk) visit(parent *os.File, name, as string) bool {
	e, err := w.stat(parent, name)
	switch {
	case errors.Is(err, unix.ENOENT):
		return true
	case err != nil:
		return w.yield(liveProblem(as, err), nil)
	case len(as) > maxLivePath:
		return w.yield(liveProblem(as, unix.ENAMETOOLONG), nil)
	}
	e.Path = []byte(as)
	if more := w.yield(e, nil); !more || e.Type() != unix.S_IFDIR {
		return more
	}
	dir, err := openBelow(parent, name, unix.O_RDONLY|unix.O_DIRECTORY)
	var names []string
	if err == nil {
		defer dir.Close()
		names, err = dir.Readdirnames(0)
	}
	if err != nil && !errors.Is(err, unix.ENOENT) {
		return w.yield(liveProblem(as, err), nil)
	}
	slices.Sort(names)
	return !slices.ContainsFunc(names, func(name string) bool { return !w.visit(dir, name, path.Join(as, name)) })
}

func (w liveWalk) stat(parent *os.File, name string) (*Item, error) {
	var s unix.Statx_t
	if err := unix.Statx(int(parent.Fd()), name, unix.AT_SYMLINK_NOFOLLOW|unix.AT_NO_AUTOMOUNT, unix.STATX_BASIC_STATS, &s); err != nil {
		return nil, err
	}
	if name != "." && s.Attributes&unix.STATX_ATTR_MOUNT_ROOT != 0 {
		return nil, errMountPoint
	}
	e := &adminv1.TreeEntry{Mode: uint32(s.Mode), Uid: s.Uid, Gid: s.Gid, Inode: s.Ino, Major: s.Rdev_major, Minor: s.Rdev_minor,
		Modified: &timestamppb.Timestamp{Seconds: s.Mtime.Sec, Nanos: int32(s.Mtime.Nsec)},
		Changed:  &timestamppb.Timestamp{Seconds: s.Ctime.Sec, Nanos: int32(s.Ctime.Nsec)}}
	switch s.Mode & unix.S_IFMT {
	case unix.S_IFREG:
		e.Size = s.Size
	case unix.S_IFLNK:
		n, err := unix.Readlinkat(int(parent.Fd()), name, w.buffer)
		if err != nil {
			return nil, err
		}
		e.Target = bytes.Clone(w.buffer[:n])
	}
	var err error
	e.Attributes, err = w.attributes(PathOf(parent) + "/" + name)
	return &Item{TreeEntry: e, Device: unix.Mkdev(s.Dev_major, s.Dev_minor)}, err
}

func (w liveWalk) attributes(name string) (out []*adminv1.TreeAttribute, err error) {
	size, err := unix.Llistxattr(name, w.buffer)
	if errors.Is(err, unix.ENOTSUP) {
		return nil, nil
	} else if err != nil {
		return nil, fmt.Errorf("list extended attributes: %w", err)
	}
	for key := range strings.SplitSeq(string(w.buffer[:size]), "\x00") {
		if key == "" || strings.HasPrefix(key, "trusted.SGI_ACL_") { // XFS lists each ACL twice
			continue
		}
		n, getErr := unix.Lgetxattr(name, key, w.buffer)
		if getErr == nil {
			out = append(out, &adminv1.TreeAttribute{Name: []byte(key), Value: bytes.Clone(w.buffer[:n])})
		} else if !errors.Is(getErr, unix.ENODATA) {
			err = cmp.Or(err, getErr)
		}
	}
	return out, err
}
