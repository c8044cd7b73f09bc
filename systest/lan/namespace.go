package lan

import (
	"errors"
	"os"
	"runtime"

	"golang.org/x/sys/unix"
)

// InNamespace creates a socket in the network namespace at path. The thread returns to its
// own namespace instead of exiting, because that would kill the daemons that it started.
func InNamespace[T any](path string, create func() (T, error)) (socket T, err error) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	own, err := os.Open("/proc/thread-self/ns/net")
	if err != nil {
		return socket, err
	}
	defer own.Close()
	other, err := os.Open(path)
	if err != nil {
		return socket, err
	}
	defer other.Close()
	if err := unix.Setns(int(other.Fd()), unix.CLONE_NEWNET); err != nil {
		return socket, err
	}
	socket, err = create()
	return socket, errors.Join(err, unix.Setns(int(own.Fd()), unix.CLONE_NEWNET))
}
