package hook

import (
	"os/exec"
	"runtime"

	"golang.org/x/sys/unix"
)

// start starts a script as an ordinary program. The daemon may have told the
// kernel that it serves disks (PR_SET_IO_FLUSHER); a child inherits that from the
// thread that makes it, and a virtual machine or a database, which may use those
// disks, would get its memory by other rules.
func start(cmd *exec.Cmd) error {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	if on, err := unix.PrctlRetInt(unix.PR_GET_IO_FLUSHER, 0, 0, 0, 0); err == nil && on == 1 &&
		unix.Prctl(unix.PR_SET_IO_FLUSHER, 0, 0, 0, 0) == nil {
		defer func() { _ = unix.Prctl(unix.PR_SET_IO_FLUSHER, 1, 0, 0, 0) }() // it was allowed a moment ago
	}
	return cmd.Start()
}
