package netmux

import (
	"context"
	"net"
	"syscall"

	"golang.org/x/sys/unix"
)

// Bind opens a TCP port, also at an address that this host does not have yet: an
// interface may come late, and connections are accepted as soon as it is there.
func Bind(addr string) (net.Listener, error) {
	lc := net.ListenConfig{Control: func(_, _ string, c syscall.RawConn) error {
		return c.Control(func(fd uintptr) { // a kernel that refuses it says so when the address is bound
			_ = unix.SetsockoptInt(int(fd), unix.SOL_IP, unix.IP_FREEBIND, 1)
			_ = unix.SetsockoptInt(int(fd), unix.SOL_IPV6, unix.IPV6_FREEBIND, 1)
		})
	}}
	return lc.Listen(context.Background(), "tcp", addr)
}

// Absent reports whether a listener's address is one that this host does not have at
// present. Nobody can reach it then.
func Absent(a net.Addr) bool {
	t, ok := a.(*net.TCPAddr)
	if !ok || t.IP.IsUnspecified() || t.IP.IsLoopback() {
		return false
	}
	all, err := net.InterfaceAddrs()
	if err != nil {
		return false
	}
	for _, have := range all {
		if n, ok := have.(*net.IPNet); ok && n.IP.Equal(t.IP) {
			return false
		}
	}
	return true
}
