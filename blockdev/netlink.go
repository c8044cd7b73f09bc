package blockdev

import (
	"fmt"

	"github.com/mdlayher/netlink"
)

// The kernel's generic netlink family "nbd" (linux/nbd-netlink.h). An attribute
// is a 4-byte header (length u16, type u16, host byte order) and its value,
// padded to 4 bytes.
//
//	CONNECT   INDEX? SIZE_BYTES BLOCK_SIZE_BYTES SERVER_FLAGS CLIENT_FLAGS? TIMEOUT? DEAD_CONN_TIMEOUT? BACKEND_IDENTIFIER SOCKETS{ITEM{FD}...}
//	reply     INDEX
//	RECONF.   INDEX SIZE_BYTES? TIMEOUT? DEAD_CONN_TIMEOUT? BACKEND_IDENTIFIER SOCKETS{ITEM{FD}...}?
//	          the sockets replace connections that were lost
//	DISCONN.  INDEX
const (
	nlFamily  = "nbd"
	nlVersion = 1

	nlConnect    = 1
	nlDisconnect = 2
	nlReconnect  = 3 // NBD_CMD_RECONFIGURE

	attrIndex       = 1  // u32
	attrSize        = 2  // u64
	attrBlockSize   = 3  // u64
	attrTimeout     = 4  // u64, seconds
	attrServerFlags = 5  // u64
	attrClientFlags = 6  // u64
	attrSockets     = 7  // nested
	attrDeadTimeout = 8  // u64, seconds
	attrBackend     = 10 // string; kernels before 5.14 pass over it

	destroyOnDisconnect = 1 // in attrClientFlags

	attrSockItem = 1 // nested
	attrSockFD   = 1 // u32
)

// connectMessage is what CONNECT and RECONFIGURE say. The latter leaves out what
// is 0: a device keeps its sectors under its users, and a new size has to wait for
// their requests, which wait for the new connection.
type connectMessage struct {
	index       int // negative: the kernel chooses
	size        uint64
	blockSize   uint64
	flags       uint16
	clientFlags uint64
	timeout     uint64 // seconds, 0: the kernel waits for ever
	deadTimeout uint64 // seconds, 0: a lost connection fails requests at once
	backend     string // the kernel takes no other one for this device later
	fds         []int
}

func (m connectMessage) encode() ([]byte, error) {
	ae := netlink.NewAttributeEncoder()
	if m.index >= 0 {
		ae.Uint32(attrIndex, uint32(m.index))
	}
	for _, a := range []struct {
		typ   uint16
		value uint64
	}{{attrSize, m.size}, {attrBlockSize, m.blockSize}, {attrServerFlags, uint64(m.flags)}, {attrClientFlags, m.clientFlags}, {attrTimeout, m.timeout}, {attrDeadTimeout, m.deadTimeout}} {
		if a.value > 0 {
			ae.Uint64(a.typ, a.value)
		}
	}
	if m.backend != "" {
		ae.String(attrBackend, m.backend)
	}
	if len(m.fds) == 0 {
		return ae.Encode()
	}
	ae.Nested(attrSockets, func(list *netlink.AttributeEncoder) error {
		for _, fd := range m.fds {
			list.Nested(attrSockItem, func(item *netlink.AttributeEncoder) error {
				item.Uint32(attrSockFD, uint32(fd))
				return nil
			})
		}
		return nil
	})
	return ae.Encode()
}

// decodeIndex reads the reply to CONNECT.
func decodeIndex(b []byte) (int, error) {
	ad, err := netlink.NewAttributeDecoder(b)
	if err != nil {
		return 0, err
	}
	index := -1
	for ad.Next() {
		if ad.Type() == attrIndex {
			index = int(ad.Uint32())
		}
	}
	if err := ad.Err(); err != nil {
		return 0, err
	}
	if index < 0 {
		return 0, fmt.Errorf("the kernel's reply does not name an NBD device")
	}
	return index, nil
}
