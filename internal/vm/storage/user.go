package storage

// A share with root_squash refuses root, and admits the user that QEMU runs as. A local image is
// often the reverse, because libvirt gives it to that user only while its VM runs. So each access is
// tried as this process first, and as QEMU's user if it is denied.

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"runtime"
	"syscall"

	"golang.org/x/sys/unix"
)

var errCannotSwitch = errors.New("redoubtd needs CAP_SETUID and CAP_SETGID to act as QEMU's user; after an upgrade, run systemctl restart redoubtd")

// as calls f with the file permissions of u, or of this process if u is nil. Other goroutines are
// not affected.
func as(u *syscall.Credential, f func() error) error {
	if u == nil {
		return f()
	}
	own, err := unix.Getgroups()
	if err != nil {
		return err
	}
	var groups []int
	for _, gid := range u.Groups {
		groups = append(groups, int(gid))
	}
	done := make(chan error)
	go func() {
		runtime.LockOSThread()
		err := errCannotSwitch
		if unix.Setgroups(groups) != nil {
			runtime.UnlockOSThread()
			done <- err
			return
		}
		if setFileUser(int(u.Uid), int(u.Gid)) {
			err = f()
		}
		if setFileUser(os.Geteuid(), os.Getegid()) && unix.Setgroups(own) == nil {
			runtime.UnlockOSThread() // Otherwise the thread ends with the goroutine.
		}
		done <- err
	}()
	return <-done
}

// setFileUser changes the calling thread. The kernel reports no errors, so the IDs are read back.
func setFileUser(uid, gid int) bool {
	_, _ = unix.Setfsgid(gid), unix.Setfsuid(uid)
	nowUID, _ := unix.SetfsuidRetUid(-1)
	nowGID, _ := unix.SetfsgidRetGid(-1)
	return nowUID == uid && nowGID == gid
}

// try calls f, and calls it again as QEMU's user if it is denied. It returns that user if the second
// call succeeded.
func (h *Host) try(ctx context.Context, f func() error) (*syscall.Credential, error) {
	denied := f()
	if !errors.Is(denied, fs.ErrPermission) {
		return nil, denied
	}
	u, err := h.qemuUser(ctx)
	if err == nil {
		err = as(u, f)
	}
	switch {
	case err == nil:
		return u, nil
	case errors.Is(err, fs.ErrPermission):
		return nil, fmt.Errorf("%w, also for QEMU's user", denied)
	}
	return nil, fmt.Errorf("%w; %w", denied, err)
}

// userFor returns the user that can open all files of a disk, or nil for this process. It leaves
// errors to the program that opens them.
func (h *Host) userFor(ctx context.Context, top *layer, writable bool) *syscall.Credential {
	if writable && top.path != "" {
		if u, _ := h.try(ctx, func() error { return canWrite(top.path) }); u != nil {
			return u
		}
	}
	if top.rbd != nil && top.backing == nil {
		return nil
	}
	for _, path := range h.localFiles(ctx, top) {
		if u, _ := h.try(ctx, func() error { return canRead(path) }); u != nil {
			return u
		}
	}
	return nil
}

func canRead(path string) error {
	f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0) // do not wait for a drive or a FIFO
	if err != nil {
		return err
	}
	return f.Close()
}

// canWrite asks the file system, because opening a file for writing would count as interference.
func canWrite(path string) error {
	err := unix.Faccessat2(unix.AT_FDCWD, path, unix.W_OK, unix.AT_EACCESS)
	if errors.Is(err, unix.EACCES) || errors.Is(err, unix.EROFS) { // Linux before 5.8 cannot tell.
		return &os.PathError{Op: "write to", Path: path, Err: err}
	}
	return nil
}

func (h *Host) stat(ctx context.Context, path string) (st os.FileInfo, err error) {
	_, err = h.try(ctx, func() (err error) { st, err = os.Stat(path); return err })
	return st, err
}

// Observe is like the function Observe, but also works on a share that refuses root.
func (h *Host) Observe(ctx context.Context, path string) (s Sighting, err error) {
	_, err = h.try(ctx, func() (err error) { s, err = Observe(path); return err })
	return s, err
}
