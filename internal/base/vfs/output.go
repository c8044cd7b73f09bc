package vfs

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
)

// Output is a file that a command writes to a path that the user chose, possibly in a folder that
// others can write to. It gets its name from Commit, when it is complete and durable. It never
// follows a symbolic link at that name, and it touches no other file.
//
// Until then the file has no name, so a killed command leaves nothing behind. On file systems that
// cannot do this (NFS, FAT) it has a random name.
type Output struct {
	*os.File
	path    string
	replace bool
	temp    string // its present name, if it has a temporary one
	keep    bool   // Close leaves the temporary file
}

// CheckOutput returns redoubt.ErrExists if CreateOutput would refuse the path: something is there,
// and it is not a regular file, or a link to one, that may be replaced.
func CheckOutput(path string, replace bool) error {
	switch info, err := os.Lstat(path); {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return err
	case info.Mode()&fs.ModeSymlink != 0:
		// The link itself is replaced, unless it is one of the system's, such as /dev/stdout.
		target, err := os.Stat(path)
		if toFile := err == nil && target.Mode().IsRegular(); toFile && replace && !inDev(path) {
			return nil
		}
		return fmt.Errorf("a symbolic link of that name %w", redoubt.ErrExists)
	case !info.Mode().IsRegular():
		return fmt.Errorf("a directory or special file of that name %w", redoubt.ErrExists)
	case !replace:
		return redoubt.ErrExists
	}
	return nil
}

func inDev(path string) bool {
	abs, err := filepath.Abs(path)
	return err != nil || strings.HasPrefix(abs, "/dev/")
}

// CreateOutput starts the file for path. The caller must Close it, with or without Commit.
func CreateOutput(path string, perm fs.FileMode, replace bool) (*Output, error) {
	if err := CheckOutput(path, replace); err != nil {
		return nil, err
	}
	o := &Output{path: path, replace: replace}
	if fd, err := unix.Open(o.dir(), unix.O_TMPFILE|unix.O_RDWR|unix.O_CLOEXEC, uint32(perm)); err == nil {
		o.File = os.NewFile(uintptr(fd), path)
		if _, err := os.Stat(descriptorPath(o.File)); err == nil { // Commit needs /proc
			return o, nil
		}
		o.File.Close()
	}
	return o, o.createNamed(perm)
}

// ResumeOutput is like CreateOutput, but the unfinished file is path.redoubt-partial, which survives
// Close and a crash. It may hold anything that an earlier run has left.
func ResumeOutput(path string, perm fs.FileMode, replace bool) (_ *Output, err error) {
	o := &Output{path: path, replace: replace, temp: path + ".redoubt-partial", keep: true}
	if err := CheckOutput(path, replace); err != nil {
		return nil, err
	}
	const flags = os.O_RDWR | unix.O_NOFOLLOW
	o.File, err = os.OpenFile(o.temp, flags|os.O_CREATE|os.O_EXCL, perm)
	existed := errors.Is(err, fs.ErrExist)
	if existed {
		o.File, err = os.OpenFile(o.temp, flags, 0)
	}
	switch {
	case err != nil:
		return nil, err
	case errors.Is(unix.Flock(int(o.Fd()), unix.LOCK_EX|unix.LOCK_NB), unix.EWOULDBLOCK):
		err = fmt.Errorf("another command is writing %s: %w", o.temp, redoubt.ErrState)
	case existed && !o.isOwn():
		err = fmt.Errorf("%s, which is not this user's own file, %w", o.temp, redoubt.ErrExists)
	default:
		return o, nil
	}
	return nil, errors.Join(err, o.Close())
}

// isOwn reports whether the temporary file is a regular one that nobody else can have put there. The
// folder's owner counts as this user, because a share may map root to another user.
func (o *Output) isOwn() bool {
	var file, named, dir unix.Stat_t
	if errors.Join(unix.Fstat(int(o.Fd()), &file), unix.Lstat(o.temp, &named), unix.Stat(o.dir(), &dir)) != nil {
		return false
	}
	plain := file.Mode&unix.S_IFMT == unix.S_IFREG && file.Nlink == 1 && file.Ino == named.Ino
	return plain && (int(file.Uid) == os.Geteuid() || file.Uid == dir.Uid)
}

// dir returns the folder as it was written: cleaning "link/../" would name another one.
func (o *Output) dir() string {
	if dir, _ := filepath.Split(o.path); dir != "" {
		return dir
	}
	return "./"
}

func (o *Output) tempName() string { return o.dir() + "redoubt-" + rand.Text() + ".partial" }

func (o *Output) createNamed(perm fs.FileMode) (err error) {
	o.temp = o.tempName()
	o.File, err = os.OpenFile(o.temp, os.O_RDWR|os.O_CREATE|os.O_EXCL, perm)
	if failure, ok := errors.AsType[*fs.PathError](err); ok {
		failure.Path = o.path // the user does not know the temporary name
	}
	return err
}

func descriptorPath(f *os.File) string { return "/proc/self/fd/" + strconv.Itoa(int(f.Fd())) }

// Reopen opens the same file again with other flags, such as O_DIRECT.
func (o *Output) Reopen(flag int) (*os.File, error) {
	return os.OpenFile(descriptorPath(o.File), flag, 0)
}

// Commit makes the file durable under its name. Unless it may replace a file, it returns
// redoubt.ErrExists if the name was taken meanwhile.
func (o *Output) Commit() error {
	if err := o.Sync(); err != nil {
		return err
	}
	if o.temp == "" {
		temp := o.tempName()
		if err := unix.Linkat(unix.AT_FDCWD, descriptorPath(o.File), unix.AT_FDCWD, temp, unix.AT_SYMLINK_FOLLOW); err != nil {
			return &fs.PathError{Op: "link", Path: o.path, Err: err}
		}
		o.temp = temp
		if err := o.Sync(); err != nil { // the link count has changed
			return err
		}
	}
	if err := o.rename(); errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("another program created %s while the output was being written: %w", o.path, redoubt.ErrExists)
	} else if err != nil {
		return err
	}
	o.temp = ""
	return OS.SyncDir(o.dir())
}

func (o *Output) rename() error {
	if o.replace {
		return os.Rename(o.temp, o.path)
	}
	if unix.Renameat2(unix.AT_FDCWD, o.temp, unix.AT_FDCWD, o.path, unix.RENAME_NOREPLACE) == nil {
		return nil
	}
	// NFS lacks that flag, but link refuses a name that is taken, too.
	switch err := os.Link(o.temp, o.path); {
	case err == nil:
		return os.Remove(o.temp)
	case errors.Is(err, fs.ErrExist):
		return err
	}
	// Some FUSE file systems have neither.
	if err := CheckOutput(o.path, false); err != nil {
		return err
	}
	return os.Rename(o.temp, o.path)
}

// Close closes the file, and discards it unless it was committed.
func (o *Output) Close() error {
	err := o.File.Close()
	if o.temp != "" && !o.keep {
		err = errors.Join(err, os.Remove(o.temp))
		o.temp = ""
	}
	return err
}

// WriteOutput writes data as an Output.
func WriteOutput(path string, data []byte, perm fs.FileMode, replace bool) error {
	o, err := CreateOutput(path, perm, replace)
	if err != nil {
		return err
	}
	if _, err = o.Write(data); err == nil {
		err = o.Commit()
	}
	return errors.Join(err, o.Close())
}
