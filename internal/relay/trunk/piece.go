package trunk

import "github.com/redoubt-dr/redoubt/internal/base/slab"

// usualPiece is the size of a piece, unless the link is fast or a limit low.
const usualPiece = 64<<10 + blockSize

// piece is the next bytes of a lane's flat delta.
type piece struct {
	lane   *Lane
	data   []byte
	blocks []block
}

// block is a part of a piece that may have been sent before.
type block struct {
	off  int
	name fingerprint
}

func (p *piece) release() { slab.Put(p.data) }

// cutter cuts a flat delta into pieces and queues them. It runs in the goroutine of Send, so
// lanes inflate and hash side by side.
type cutter struct {
	lane *Lane
	open *piece
	most int // bytes of it
}

// write adds data, whose whole blocks are hashed if it is of a disk.
func (c *cutter) write(data []byte, ofDisk bool) error {
	for len(data) > 0 {
		n := min(len(data), blockSize)
		if c.open != nil && len(c.open.data)+n > c.most {
			if err := c.flush(); err != nil {
				return err
			}
		}
		if c.open == nil {
			c.most = c.lane.pieceSize()
			c.open = &piece{lane: c.lane, data: slab.Get(c.most)[:0]}
		}
		if ofDisk && n == blockSize {
			c.open.blocks = append(c.open.blocks, block{len(c.open.data), fingerprintOf(data[:n])})
		}
		c.open.data, data = append(c.open.data, data[:n]...), data[n:]
	}
	return nil
}

// flush queues the open piece when the lane's limits allow.
func (c *cutter) flush() error {
	l, p := c.lane, c.open
	c.open = nil
	if err := l.pay(); err != nil {
		return err
	}
	urgent := l.route.Terms().Urgent
	return l.dequeued.await(l.ctx, &l.s.t.mu, func() bool {
		l.urgent = urgent
		l.s.work.raise()
		ok := l.queued < queueDepth
		if ok {
			l.s.queue.push(p)
		}
		return ok
	})
}
