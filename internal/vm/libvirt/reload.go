package libvirt

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"

	"golang.org/x/sys/unix"
)

// Reload has the daemon that runs QEMU read its configuration again, as "systemctl reload" does.
// libvirt has no call for that, so the daemon gets SIGHUP. Reload does not wait for it to finish.
func (c *Conn) Reload(ctx context.Context) error {
	// The socket's peer is systemd if that created the socket, or it may be virtproxyd.
	for _, pid := range []int{c.peer(ctx), lockHolder("/run/virtqemud.pid"), lockHolder("/run/libvirtd.pid")} {
		comm, _ := os.ReadFile(fmt.Sprintf("/proc/%d/comm", pid)) // there is no process 0
		if name := strings.TrimSpace(string(comm)); name == "libvirtd" || name == "virtqemud" {
			return unix.Kill(pid, unix.SIGHUP)
		}
	}
	return errors.New("cannot find the process of libvirtd or virtqemud")
}

// peer returns the process that listens on libvirt's socket, or 0.
func (c *Conn) peer(ctx context.Context) (pid int) {
	conn, err := c.dial(ctx)
	if err != nil {
		return 0
	}
	defer conn.Close()
	raw, err := conn.(*net.UnixConn).SyscallConn()
	if err != nil {
		return 0
	}
	_ = raw.Control(func(fd uintptr) { // pid stays 0 on failure
		if cred, err := unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED); err == nil {
			pid = int(cred.Pid)
		}
	})
	return pid
}

// lockHolder returns the process that has locked a PID file, or 0. Unlike the file's content,
// the lock cannot be out of date.
func lockHolder(path string) int {
	f, err := os.Open(path)
	if err != nil {
		return 0
	}
	defer f.Close()
	lock := unix.Flock_t{Type: unix.F_WRLCK}
	if unix.FcntlFlock(f.Fd(), unix.F_GETLK, &lock) != nil || lock.Type == unix.F_UNLCK {
		return 0
	}
	return int(lock.Pid)
}
