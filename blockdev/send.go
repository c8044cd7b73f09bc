package blockdev

import (
	"unsafe"

	"github.com/redoubt-dr/redoubt"
)

// The kernel copies with REP MOVSB, which on AMD Zen 3 and later is five times slower if the
// destination lies 1 to 31 bytes further into its page than the source. That is exactly where a
// reply's header would put the data of an aligned READ. Buffers for replies therefore do not begin
// in the first replyShift bytes of a sector.
const replyShift = 64

// replyBuffer returns a well-placed buffer with a length and capacity of n.
func replyBuffer(n int) []byte {
	b := make([]byte, replyShift+n)
	if !wellPlaced(b) {
		b = b[replyShift:]
	}
	return b[:n:n]
}

func wellPlaced(b []byte) bool {
	return uintptr(unsafe.Pointer(unsafe.SliceData(b)))%redoubt.SectorSize >= replyShift
}

// sendPiece is the most bytes given to one write: the watch looks for progress
// between them.
const sendPiece = 1 << 20

// write sends a whole answer, from any goroutine.
func (c *conn) write(b []byte) error {
	c.sendMu.Lock()
	defer c.sendMu.Unlock()
	return c.push(b)
}

// push sends b. The caller holds c.sendMu.
func (c *conn) push(b []byte) error {
	if err := c.mayReply(); err != nil {
		return err
	}
	for len(b) > 0 {
		n := min(len(b), sendPiece)
		c.pulse.sent.Add(pulseBusy)
		_, err := c.nc.Write(b[:n])
		c.pulse.sent.Add(pulseCount - pulseBusy)
		if err != nil {
			return err
		}
		b = b[n:]
	}
	return nil
}
