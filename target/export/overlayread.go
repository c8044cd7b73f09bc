package export

import (
	"encoding/binary"
	"math/bits"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/slab"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

// stretchBlocks is the most blocks of a stretch that has copied blocks.
const stretchBlocks = 64

// stretch is a part of a read that comes from one source.
type stretch struct {
	from   place  // written stands for the data file
	n      uint64 // bytes
	copies uint64 // a bit for each copied block, from the stretch's first block on

	base    Base
	version uint64 // of the overlay
}

// ReadAt fills p from off: from the data file where it has the blocks, and otherwise from the base.
func (o *Overlay) ReadAt(p []byte, off uint64) error {
	for {
		s, err := o.nextStretch(off, uint64(len(p)))
		if err != nil || s.n == 0 {
			return err
		}
		switch part := p[:s.n]; {
		case s.from == zeroed:
			clear(part)
		case s.from == inBase:
			err = o.readBase(s, part, off)
		case s.copies == 0:
			err = o.data.ReadAt(part, off)
		default:
			if bad := o.readChecked(part, off, s.copies, true); bad != 0 {
				o.distrust(off/overlayBlock, bad)
				continue
			}
		}
		if o.version.Load() != s.version && (s.from == written || err != nil) {
			continue // Its blocks may have been released, or its base closed.
		}
		if err != nil {
			return err
		}
		p, off = p[s.n:], off+s.n
	}
}

// TryReadAt is ReadAt if that needs neither the base nor the device, and reports whether it has
// filled p. The NBD server answers such reads without a hand-over to another goroutine.
func (o *Overlay) TryReadAt(p []byte, off uint64) bool {
	for len(p) > 0 {
		s, err := o.nextStretch(off, uint64(len(p)))
		switch part := p[:s.n]; {
		case err != nil || s.from == inBase:
			return false
		case s.from == zeroed:
			clear(part)
		case s.copies == 0:
			if !o.data.TryReadAt(part, off) {
				return false
			}
		case o.readChecked(part, off, s.copies, false) != 0:
			return false
		}
		if o.version.Load() != s.version {
			return false
		}
		p, off = p[s.n:], off+s.n
	}
	return true
}

// nextStretch returns the first stretch of n bytes at off.
func (o *Overlay) nextStretch(off, n uint64) (s stretch, err error) {
	o.mu.RLock()
	defer o.mu.RUnlock()
	if err := o.checkLocked("read", redoubt.Extent{Off: off, Len: n}); err != nil || n == 0 {
		return s, err
	}
	r := blocksOf(off, n)
	from, end := o.blocks.head(r)
	if from == copied || from == written && end-r.first < stretchBlocks { // one system call reads both kinds
		from, end, r.end = written, r.first, min(r.end, r.first+stretchBlocks)
		for end < r.end {
			p, next := o.blocks.head(blockRun{end, r.end})
			if p == copied {
				s.copies |= ^uint64(0) >> (64 - (next - end)) << (end - r.first)
			} else if p != written {
				break
			}
			end = next
		}
	}
	s.from, s.n, s.base, s.version = from, min(n, end*overlayBlock-off), o.base, o.version.Load()
	return s, nil
}

// currentBase returns the base, and the overlay's version.
func (o *Overlay) currentBase() (Base, uint64) {
	o.mu.RLock()
	defer o.mu.RUnlock()
	return o.base, o.version.Load()
}

func (o *Overlay) readBase(s stretch, p []byte, off uint64) error {
	err := s.base.ReadAt(p, off)
	if err == nil && o.hydrator != nil {
		o.hydrator.noteRead(o.number, p, off, s.version)
	}
	return err
}

// readChecked reads a stretch of the data file, and verifies its copied blocks. It returns those
// of copies that it could not read or that do not match their checksums. Unless wait is set, it
// reads from the page cache only.
func (o *Overlay) readChecked(p []byte, off, copies uint64, wait bool) (bad uint64) {
	r := blocksOf(off, uint64(len(p)))
	start := r.first * overlayBlock
	whole := p
	if n := int(min(r.end*overlayBlock, o.Size()) - start); n != len(p) {
		whole = slab.Get(n)
		defer func() {
			copy(p, whole[off-start:])
			slab.Put(whole)
		}()
	}
	sums, at := make([]byte, bits.Len64(copies)*sumSize), int64(r.first*sumSize)
	if wait {
		if _, err := o.copy.sums.ReadAt(sums, at); err != nil || o.data.ReadAt(whole, start) != nil {
			return copies
		}
	} else if !vfs.TryReadAt(o.copy.sums, sums, at) || !o.data.TryReadAt(whole, start) {
		return copies
	}
	for rest := copies; rest != 0; rest &= rest - 1 {
		i := bits.TrailingZeros64(rest)
		if redoubt.Checksum(blockOf(whole, i)) != binary.LittleEndian.Uint32(sums[i*sumSize:]) {
			bad |= 1 << i
		}
	}
	return bad
}

// blockOf returns block i of p. The last block of a disk may be short.
func blockOf(p []byte, i int) []byte { return p[i*overlayBlock : min((i+1)*overlayBlock, len(p))] }
