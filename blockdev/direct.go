package blockdev

import (
	"context"
	"errors"
	"os"

	"golang.org/x/sync/errgroup"

	"github.com/redoubt-dr/redoubt/internal/base/slab"
)

// This file destages past the page cache. Beside a load that goes on, a new page for
// each block costs more processor time than the write, and pushes out what is read.

const (
	directBatch = 512 << 10 // bytes that one goroutine writes
	directDepth = 16        // most batches on their way
)

// destageDirect writes those of ps that lend themselves to it past the cache. It
// returns the others, and only when no write is on its way: one through the cache
// must not run beside them.
func (g *Group) destageDirect(ps []piece) (rest []piece, err error) {
	depth, release := g.reserveBatches()
	defer release()
	if depth == 0 {
		return ps, nil
	}
	var direct []piece
	for _, p := range ps {
		if g.goesDirect(p) {
			direct = append(direct, p)
		} else {
			rest = append(rest, p)
		}
	}
	if err = writeBatches(direct, depth); errors.Is(err, errors.ErrUnsupported) {
		return ps, nil
	}
	return rest, err
}

// reserveBatches takes free memory, about a 32nd of the limit, for depth batches on
// their way and the one that is being read.
func (g *Group) reserveBatches() (depth int, release func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	limit := g.o.MemoryLimit
	n := min(directDepth, max(1, limit/32/directBatch), (limit-g.memory())/directBatch-1)
	if n < 1 {
		return 0, func() {}
	}
	g.batches = (n + 1) * directBatch
	return int(n), func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.batches = 0
		g.wake()
	}
}

// goesDirect reports whether p is the whole of a large write, in whole pages that
// its backing would rather take directly.
func (g *Group) goesDirect(p piece) bool {
	n, d := p.rec.place.Len(), p.rec.disk
	largeAndAligned := n >= g.o.LargeWrite && p.end-p.off == uint64(n) && (p.off|p.end)%uint64(os.Getpagesize()) == 0
	return largeAndAligned && d.direct != nil && d.direct.prefersDirect(p.rec.extent)
}

// writeBatches reads ps from the journal, and has up to depth goroutines write them.
func writeBatches(ps []piece, depth int) error {
	writers, ctx := errgroup.WithContext(context.Background())
	writers.SetLimit(depth)
	for len(ps) > 0 && ctx.Err() == nil {
		buf := slab.Get(directBatch)
		n, err := readBatch(ps, buf)
		if err != nil {
			slab.Put(buf)
			_ = writers.Wait() // the first failure is enough
			return err
		}
		batch := ps[:n]
		writers.Go(func() error {
			defer slab.Put(buf)
			return writeBatch(batch, buf)
		})
		ps = ps[n:]
	}
	return writers.Wait()
}

// readBatch lays the data of as many of ps as fit into buf, and returns their number.
func readBatch(ps []piece, buf []byte) (int, error) {
	for i, p := range ps {
		n := p.rec.place.Len()
		if n > len(buf) {
			return i, nil
		}
		if err := p.rec.disk.journal.ReadPlace(p.rec.place, buf[:n]); err != nil {
			return 0, err
		}
		buf = buf[n:]
	}
	return len(ps), nil
}

// writeBatch writes what readBatch has read, neighbours together.
func writeBatch(ps []piece, buf []byte) error {
	for len(ps) > 0 {
		d, off, end := ps[0].rec.disk, ps[0].off, ps[0].off
		for len(ps) > 0 && ps[0].rec.disk == d && ps[0].off == end {
			end, ps = ps[0].end, ps[1:]
		}
		if err := d.group.retryWhileFull(func() error { return d.direct.writeDirect(buf[:end-off], off) }); err != nil {
			return err
		}
		d.count.applied.Add(end - off)
		d.count.appliedCalls.Add(1)
		d.touched.Store(true)
		buf = buf[end-off:]
	}
	return nil
}
