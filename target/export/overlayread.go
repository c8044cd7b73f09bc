package export

import (
	"context"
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
// It does not wait for a base that is unreachable.
func (o *Overlay) ReadAt(p []byte, off uint64) error {
	for {
		fetch, err := o.ReadLocal(p, off)
		if fetch == nil {
			return err
		}
		if stale, err := fetch(context.Background()); !stale {
			return err
		}
	}
}

// IsRemote reports whether reading e needs the base.
func (o *Overlay) IsRemote(e redoubt.Extent) bool {
	for !e.Empty() {
		s, err := o.nextStretch(e.Off, e.Len)
		if err != nil || s.from == inBase {
			return err == nil
		}
		e.Off, e.Len = e.Off+s.n, e.Len-s.n
	}
	return false
}

// baseRead is a stretch that is read from the base, with its place in the disk and in the reader's buffer.
type baseRead struct {
	stretch
	p   []byte
	off uint64
}

// ReadLocal fills the parts of p that do not need the base. If there are others, it returns a function
// that fills them. After that function reports stale, the read must start again.
func (o *Overlay) ReadLocal(p []byte, off uint64) (fetch func(context.Context) (stale bool, err error), err error) {
	var rest []baseRead
	for {
		s, err := o.nextStretch(off, uint64(len(p)))
		if err != nil || s.n == 0 && len(rest) == 0 {
			return nil, err
		}
		switch part := p[:s.n]; {
		case s.n == 0:
			return func(ctx context.Context) (bool, error) { return o.fetch(ctx, rest) }, nil
		case s.from == zeroed:
			clear(part)
		case s.from == inBase:
			rest = append(rest, baseRead{s, part, off})
		case s.copies == 0:
			err = o.data.ReadAt(part, off)
		default:
			if bad := o.readChecked(part, off, s.copies, true); bad != 0 {
				o.distrust(off/overlayBlock, bad)
				continue
			}
		}
		if s.from == written && o.version.Load() != s.version {
			continue // Its blocks may have been released.
		}
		if err != nil {
			return nil, err
		}
		p, off = p[s.n:], off+s.n
	}
}

func (o *Overlay) fetch(ctx context.Context, reads []baseRead) (stale bool, _ error) {
	for _, r := range reads {
		if err := readBase(ctx, r.base, r.p, r.off); err != nil {
			if o.version.Load() != r.version && ctx.Err() == nil {
				return true, nil // The base may have been closed.
			}
			if now, bad := o.nextStretch(r.off, r.n); bad == nil && ctx.Err() == nil && (now.from != inBase || now.n < r.n) {
				return true, nil // Hydration has got it meanwhile, perhaps from a kept copy that is gone now.
			}
			return false, err
		}
		if o.hydrator != nil {
			o.hydrator.noteRead(o.number, r.p, r.off, r.version)
		}
	}
	return false, nil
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
	if from == written && len(o.blocks.missing) > 0 {
		s.stopAtMissing(o.blocks, off)
	}
	return s, nil
}

// stopAtMissing shortens a stretch of the data file so that it has no missing sectors. If it begins
// with some, it becomes those.
func (s *stretch) stopAtMissing(m *blockMap, off uint64) {
	r := blocksOf(off, s.n)
	for b := r.first; b < r.end; b++ {
		for _, e := range m.missing[b].extents(b) {
			switch {
			case e.End() <= off:
				continue
			case e.Off <= off:
				s.from, s.n, s.copies = inBase, min(s.n, e.End()-off), 0
			default:
				s.n = min(s.n, e.Off-off)
				s.copies &= 1<<(b-r.first) - 1
			}
			return
		}
	}
}

// currentBase returns the base, and the overlay's version.
func (o *Overlay) currentBase() (Base, uint64) {
	o.mu.RLock()
	defer o.mu.RUnlock()
	return o.base, o.version.Load()
}

// interruptibleBase is a Base whose reads end with a context.
type interruptibleBase interface {
	readContext(ctx context.Context, p []byte, off uint64) error
}

// readBase lets ctx interrupt the read if the base allows that.
func readBase(ctx context.Context, base Base, p []byte, off uint64) error {
	if v, ok := base.(interruptibleBase); ok {
		return v.readContext(ctx, p, off)
	}
	return base.ReadAt(p, off)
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
