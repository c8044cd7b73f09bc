// Package socketpair connects a process to a child that it starts.
package socketpair

import (
	"errors"
	"net"
	"os"

	"golang.org/x/sys/unix"
)

// ForChild returns the two ends of a new Unix socket. The caller passes theirs to the child, and closes
// it once the child has started, so that the child's exit closes the connection.
func ForChild() (ours net.Conn, theirs *os.File, err error) {
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, nil, err
	}
	first, theirs := os.NewFile(uintptr(fds[0]), "helper"), os.NewFile(uintptr(fds[1]), "daemon")
	defer first.Close()
	if ours, err = net.FileConn(first); err != nil {
		return nil, nil, errors.Join(err, theirs.Close())
	}
	return ours, theirs, nil
}
