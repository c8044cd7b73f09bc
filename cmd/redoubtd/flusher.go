package main

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"runtime"
	"syscall"

	"golang.org/x/sys/unix"
)

// becomeFlusher tells the kernel that this process serves disks, prctl(2)
// PR_SET_IO_FLUSHER: when memory is short it must not wait for programs that use
// those disks to write out, because they wait for this process. The setting is a
// thread's. Threads to come inherit it and exec keeps it, so one thread takes it,
// and the program begins anew; after a restart in place it is there already. So
// nothing may have begun yet: becomeFlusher returns where it is set, or cannot be.
func becomeFlusher() error {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	if on, err := unix.PrctlRetInt(unix.PR_GET_IO_FLUSHER, 0, 0, 0, 0); err != nil || on == 1 {
		return err
	}
	if err := unix.Prctl(unix.PR_SET_IO_FLUSHER, 1, 0, 0, 0); err != nil {
		return err
	}
	bin, err := os.Executable()
	if err == nil {
		err = syscall.Exec(bin, os.Args, os.Environ())
	}
	_ = unix.Prctl(unix.PR_SET_IO_FLUSHER, 0, 0, 0, 0) // one thread of many is of no use
	return fmt.Errorf("re-execute redoubtd: %w", err)
}

// sayFlusher tells what it means that becomeFlusher has failed.
func sayFlusher(log *slog.Logger, err error) {
	if err == nil {
		return
	}
	hint := "I/O on disks that are attached to this host as /dev/nbdN can hang when memory is low"
	switch {
	case errors.Is(err, unix.EPERM):
		hint += "; to prevent this, add CAP_SYS_RESOURCE to CapabilityBoundingSet= in redoubtd.service"
	case errors.Is(err, unix.EINVAL):
		hint += "; to prevent this, upgrade to Linux 5.6 or later"
	}
	log.Warn("cannot register redoubtd with the kernel as a block device server (PR_SET_IO_FLUSHER)", "err", err, "hint", hint)
}
