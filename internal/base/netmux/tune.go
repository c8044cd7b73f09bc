package netmux

import (
	"net"
	"syscall"
	"time"
)

const (
	// userTimeout is how long sent data may stay unacknowledged by the peer's
	// kernel, or unsent because the peer does not read, before the connection fails
	// (TCP_USER_TIMEOUT, RFC 5482).
	userTimeout    = 10 * time.Second
	tcpUserTimeout = 0x12 // of linux/tcp.h; package syscall does not name it
)

func keepAlive() net.KeepAliveConfig {
	return net.KeepAliveConfig{Enable: true, Idle: 5 * time.Second, Interval: 2 * time.Second, Count: 3}
}

// patience is the user timeout of a protocol; 0: that of the kernel, minutes. Who
// pushes back reads nothing for a while and is not dead: those protocols tell the
// two apart by their own signs of life. A Raft node reads at once, always.
func patience(proto string) time.Duration {
	if proto == ProtoRaft {
		return userTimeout
	}
	return 0
}

// tune sets the user timeout. A kernel without it is no reason to fail: the
// protocols above have heartbeats of their own.
func tune(c net.Conn, timeout time.Duration) {
	tc, ok := c.(*net.TCPConn)
	if !ok {
		return
	}
	_ = tc.SetKeepAliveConfig(keepAlive())
	raw, _ := tc.SyscallConn()
	setUserTimeout(raw, timeout)
}

func setUserTimeout(raw syscall.RawConn, timeout time.Duration) {
	if raw == nil {
		return
	}
	_ = raw.Control(func(fd uintptr) {
		_ = syscall.SetsockoptInt(int(fd), syscall.IPPROTO_TCP, tcpUserTimeout, int(timeout/time.Millisecond))
	})
}
