package export

import (
	"context"
	"log/slog"
	"maps"
	"math/bits"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
)

// A write never reads the base, which may be unreachable or lost. If it covers only some sectors of a
// block that is in the base, that block becomes partial: it counts as written, but its other sectors
// are marked as missing, and are still read from the base.
//
//   - A later write removes its sectors from the missing ones. That also replaces lost data.
//   - In the background, the missing sectors are copied from the base, which makes the block whole.
//   - The allocation log lists a partial block and its missing sectors in one record, so no crash can
//     make it look whole.
//   - A partial block is never released.

const (
	blockSectors = overlayBlock / redoubt.SectorSize

	parallelCompletions = 8
	// completeEvery is the least time between two passes over the partial blocks.
	completeEvery = 100 * time.Millisecond
	// lostRetry is the pause before lost sectors are read again.
	lostRetry = 10 * time.Minute
	// Beyond manyPartial blocks of a disk, each further one delays the writes by partialDelay, so that
	// their number stays bounded. That does not apply while the base fails.
	manyPartial  = 1 << 18
	partialDelay = time.Millisecond
)

// sectors has a bit for each sector of a block, lowest bit first.
type sectors uint8

// sectorsOf returns the sectors of a block that e covers completely.
func sectorsOf(block uint64, e redoubt.Extent) (s sectors) {
	for i := range uint64(blockSectors) {
		if off := block*overlayBlock + i*redoubt.SectorSize; off >= e.Off && off+redoubt.SectorSize <= e.End() {
			s |= 1 << i
		}
	}
	return s
}

// extents returns the ranges of the disk that these sectors of a block take.
func (s sectors) extents(block uint64) (list []redoubt.Extent) {
	for at := 0; s>>at != 0; {
		at += bits.TrailingZeros8(uint8(s >> at))
		n := bits.TrailingZeros8(^uint8(s >> at))
		list = append(list, redoubt.Extent{Off: block*overlayBlock + uint64(at)*redoubt.SectorSize, Len: uint64(n) * redoubt.SectorSize})
		at += n
	}
	return list
}

// partialBlock is a written block whose missing sectors are in the base.
type partialBlock struct {
	block   uint64
	missing sectors
}

// partialIn returns the partial blocks of r, sorted.
func (m *blockMap) partialIn(r blockRun) (list []uint64) {
	if uint64(len(m.missing)) < r.end-r.first {
		for b := range m.missing {
			if r.first <= b && b < r.end {
				list = append(list, b)
			}
		}
		slices.Sort(list)
		return list
	}
	for b := r.first; b < r.end; b++ {
		if m.missing[b] != 0 {
			list = append(list, b)
		}
	}
	return list
}

// setPartial makes a block written, except for its missing sectors.
func (m *blockMap) setPartial(p partialBlock) {
	if p.block < m.blocks {
		m.set(blockRun{p.block, p.block + 1}, written)
		m.missing[p.block] = p.missing
	}
}

// forgetMissing makes the partial blocks of r whole.
func (m *blockMap) forgetMissing(r blockRun) {
	for _, b := range m.partialIn(r) {
		delete(m.missing, b)
	}
}

// fill notes that the data file now holds some sectors of a partial block.
func (m *blockMap) fill(block uint64, got sectors) {
	switch old := m.missing[block]; {
	case old&got == 0:
	case old&^got == 0:
		delete(m.missing, block)
		m.fresh = append(m.fresh, blockRun{block, block + 1})
	default:
		m.missing[block], m.freshPartial[block] = old&^got, true
	}
}

// takePartial returns the partial blocks that have changed since the last call.
func (m *blockMap) takePartial() (list []partialBlock) {
	for b := range m.freshPartial {
		if missing := m.missing[b]; missing != 0 {
			list = append(list, partialBlock{b, missing})
		}
	}
	m.freshPartial = map[uint64]bool{}
	return list
}

// partialBlocks returns all partial blocks, in no order.
func (o *Overlay) partialBlocks() (list []partialBlock) {
	o.mu.RLock()
	defer o.mu.RUnlock()
	for b, missing := range o.blocks.missing {
		list = append(list, partialBlock{b, missing})
	}
	return list
}

// missingSectors returns the ranges of partial blocks that only the base has, in no order.
func (o *Overlay) missingSectors() (list []redoubt.Extent) {
	for _, p := range o.partialBlocks() {
		list = append(list, p.missing.extents(p.block)...)
	}
	return list
}

// ownBlock makes a block written without changing what it reads as, so that a part of it can be
// overwritten. It returns the block's missing sectors. The caller holds o.writing.
func (o *Overlay) ownBlock(block uint64) (sectors, error) {
	e := redoubt.Extent{Off: block * overlayBlock, Len: overlayBlock}.Intersect(redoubt.Extent{Len: o.Size()})
	o.mu.RLock()
	at, missing := o.blocks.at(block), o.blocks.missing[block]
	o.mu.RUnlock()
	switch at {
	case written:
		return missing, nil
	case zeroed:
		err := o.data.WriteAt(zeroBlock[:e.Len], e.Off)
		if err == nil {
			o.claim(e)
		}
		return 0, err
	case copied:
		if o.readChecked(make([]byte, e.Len), e.Off, 1, true) == 0 {
			o.claim(e)
			return 0, nil
		}
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if at == copied {
		o.copy.damaged++
	}
	missing = sectorsOf(block, redoubt.Extent{Len: o.Size() + redoubt.SectorSize - 1})
	o.blocks.setPartial(partialBlock{block, missing})
	o.blocks.freshPartial[block] = true
	o.partialAdded.Ring()
	return missing, nil
}

// pacePartial delays a write while partial blocks are added faster than they are completed.
func (o *Overlay) pacePartial() {
	o.mu.RLock()
	many := len(o.blocks.missing) > manyPartial
	o.mu.RUnlock()
	if many && o.completing.Load() {
		time.Sleep(partialDelay)
	}
}

// complete copies the missing sectors of a block from the base. It may leave some if the base changes meanwhile.
func (o *Overlay) complete(ctx context.Context, block uint64) (err error) {
	o.mu.RLock()
	missing, base, version := o.blocks.missing[block], o.base, o.version.Load()
	o.mu.RUnlock()
	for _, e := range missing.extents(block) {
		p := make([]byte, min(e.End(), o.Size())-e.Off)
		switch bad := readBase(ctx, base, p, e.Off); {
		case o.version.Load() != version:
			return nil
		case redoubt.IsLost(bad): // The other sectors may be readable.
			err = bad
		case bad != nil:
			return bad
		default:
			if err := o.storeMissing(p, e, version); err != nil {
				return err
			}
		}
	}
	return err
}

// storeMissing writes those sectors of p that are still missing. p was read from e, within one block.
func (o *Overlay) storeMissing(p []byte, e redoubt.Extent, version uint64) error {
	o.writing.Lock()
	defer o.writing.Unlock()
	if err := o.check("copy", redoubt.Extent{}); err != nil || o.version.Load() != version {
		return err
	}
	if err := o.data.checkStamps(); err != nil { // A write would hide a truncation.
		return err
	}
	block := e.Off / overlayBlock
	o.mu.RLock()
	wanted := o.blocks.missing[block] & sectorsOf(block, e)
	o.mu.RUnlock()
	for _, part := range wanted.extents(block) {
		if err := o.data.WriteAt(p[part.Off-e.Off:min(part.End()-e.Off, uint64(len(p)))], part.Off); err != nil {
			return o.latch(err)
		}
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	o.blocks.fill(block, wanted)
	return nil
}

// completeAll tries to complete the partial blocks that are not in lost, and adds those that it finds
// lost. It stops after a few other errors. The order is random, so no block keeps the others waiting.
func (o *Overlay) completeAll(ctx context.Context, lost map[uint64]bool) (err error) {
	o.mu.RLock()
	blocks := slices.Collect(maps.Keys(o.blocks.missing))
	o.mu.RUnlock()
	blocks = slices.DeleteFunc(blocks, func(b uint64) bool { return lost[b] })
	defer o.completing.Store(false)
	var mu sync.Mutex
	var failures atomic.Int32
	var g errgroup.Group
	g.SetLimit(parallelCompletions)
	for _, b := range blocks {
		if ctx.Err() != nil || failures.Load() >= parallelCompletions {
			break
		}
		g.Go(func() error {
			err := o.complete(ctx, b)
			if o.completing.Store(err == nil); redoubt.IsLost(err) {
				mu.Lock()
				defer mu.Unlock()
				lost[b] = true
				return nil
			}
			if err != nil {
				failures.Add(1)
			}
			return err
		})
	}
	return g.Wait()
}

// keepCompleting completes partial blocks until ctx ends.
func (o *Overlay) keepCompleting(ctx context.Context, log *slog.Logger) {
	lost, lostSince, failing, unsynced := map[uint64]bool{}, time.Now(), false, false
	for {
		if time.Since(lostSince) > lostRetry {
			lost, lostSince = map[uint64]bool{}, time.Now()
		}
		before := o.partialCount()
		err := o.completeAll(ctx, lost)
		if o.partialCount() < before {
			unsynced = true
		} else if unsynced && err == nil { // The group syncs only after a client's write, and there may be none.
			unsynced, err = false, o.Sync()
		}
		if err != nil && !failing && ctx.Err() == nil {
			log.Warn("cannot copy the rest of partly written blocks to this node; retrying", "file", o.data.Name(), "err", err, "hint", redoubt.Hint(err))
		}
		pause := completeEvery
		if failing = err != nil; failing {
			pause = hydrateRest
		}
		var again <-chan time.Time
		if unsynced || o.partialCount() > 0 {
			again = time.After(hydrateRest)
		}
		if uptime.Sleep(ctx, pause) != nil || !o.partialAdded.Wait(ctx, again) {
			return
		}
	}
}

func (o *Overlay) partialCount() int {
	o.mu.RLock()
	defer o.mu.RUnlock()
	return len(o.blocks.missing)
}

// startCompleting completes the partial blocks of all overlays until the instance is closed.
func (in *Instance) startCompleting(log *slog.Logger) {
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	for _, o := range in.overlays {
		wg.Go(func() { o.keepCompleting(ctx, log) })
	}
	in.stopCompleting = func() {
		cancel()
		wg.Wait()
	}
}
