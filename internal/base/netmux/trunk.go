package netmux

import "golang.org/x/sys/unix"

// ProtoTrunk carries the deltas of all groups of a relay; package trunk.
const ProtoTrunk = "redoubt-trunk/1"

// LimitUnsent makes writes wait while the kernel holds n bytes that it has not sent yet.
// Otherwise it takes megabytes, and on a slow link what is urgent queues behind them.
func (c *Conn) LimitUnsent(n int) {
	if c.below != nil && c.below.raw != nil {
		_ = c.below.raw.Control(func(fd uintptr) { // without it only latency suffers
			_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, n)
		})
	}
}
