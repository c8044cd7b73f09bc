package vfs

import (
	"errors"
	"syscall"

	"golang.org/x/sys/unix"
)

// IsNoSpace reports whether err says that the file system is full, or a quota on it.
func IsNoSpace(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
}

// NeedsSpace is the error of a call that found the file system full and has harmed no earlier
// write, so that it can be repeated. It never stands for data that an fsync failed to store.
type NeedsSpace struct{ Err error }

func (e NeedsSpace) Error() string { return e.Err.Error() }
func (e NeedsSpace) Unwrap() error { return e.Err }

// CanRetry reports whether err is or wraps a NeedsSpace.
func CanRetry(err error) bool {
	_, ok := errors.AsType[NeedsSpace](err)
	return ok
}

// WriteError returns the result of a write or fallocate on a file, as a NeedsSpace if it is one. That is
// known only for local file systems. On NFS, a write can report that the write-back of earlier data
// has failed, and the next fsync then succeeds although that data is lost.
func WriteError(file any, err error) error {
	if err == nil || !IsNoSpace(err) {
		return err
	}
	f, ok := HostFile(file)
	if !ok {
		return err
	}
	var st unix.Statfs_t
	if fi, bad := f.Stat(); bad != nil || !fi.Mode().IsRegular() || unix.Fstatfs(int(f.Fd()), &st) != nil {
		return err
	}
	const zfsSuperMagic = 0x2fc12fc1
	switch uint32(st.Type) {
	case unix.EXT4_SUPER_MAGIC, unix.XFS_SUPER_MAGIC, unix.BTRFS_SUPER_MAGIC, unix.F2FS_SUPER_MAGIC, unix.TMPFS_MAGIC, unix.OVERLAYFS_SUPER_MAGIC, zfsSuperMagic:
		return NeedsSpace{err}
	}
	return err
}
