package ship

import "net"

// originOf returns Hello.Origin for a connection: nothing unless it leads through a relay.
func originOf(conn net.Conn) string {
	if c, ok := conn.(interface{ Via() string }); ok && c.Via() != "" {
		return hostOf(conn.LocalAddr())
	}
	return ""
}

// from returns Hello.From. All hosts behind a relay come from its address, where a copy of a host
// would pass for that host after a restart.
func (h *Hello) from(conn net.Conn) string {
	if ip := net.ParseIP(h.Origin); ip != nil {
		return ip.String()
	}
	return hostOf(conn.RemoteAddr())
}
