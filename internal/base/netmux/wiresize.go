package netmux

import "golang.org/x/sys/unix"

// WireSize returns what one write of n bytes puts on the network, with the headers of
// TLS, TCP, IPv4 and Ethernet.
func (c *Conn) WireSize(n int) int {
	const record, perRecord, perSegment = 16 << 10, 22, 32 + 20 + 14
	segment := 1448
	if c.below != nil && c.below.raw != nil {
		_ = c.below.raw.Control(func(fd uintptr) { // fails if it is closed, and so does the write
			if mss, err := unix.GetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_MAXSEG); err == nil && mss > 0 {
				segment = mss
			}
		})
	}
	n += (n + record - 1) / record * perRecord
	return n + (n+segment-1)/segment*perSegment
}
