package nbdclient

import (
	"context"
	"fmt"
	"slices"
	"sort"
	"sync"

	"github.com/redoubt-dr/redoubt"
)

const (
	allocationContext = "base:allocation"
	bitmapContext     = "qemu:dirty-bitmap:"

	stateZero  = 1 << 1 // in allocationContext; a hole without this flag may read as anything
	stateDirty = 1 << 0 // in bitmapContext
)

// Dirty calls fn, in ascending order, for the ranges that are set in one of the export's bitmaps.
// After an error the ranges reported so far are incomplete. fn may use the client.
//
// It uses a second connection, because a server answers each query for all the contexts of a
// connection, and finding holes costs far more than reading a bitmap.
func (c *Client) Dirty(bitmap string, fn func(redoubt.Extent)) error {
	if c.ctx.Err() != nil {
		return context.Cause(c.ctx)
	}
	b, err := dial(c.ctx, c.opts, bitmapContext+bitmap)
	if err != nil {
		return err
	}
	defer b.Close()
	defer context.AfterFunc(c.ctx, func() { b.fail(context.Cause(c.ctx)) })()
	if !b.hasStatus {
		return fmt.Errorf("%w: %q", ErrNoBitmap, bitmap)
	}
	if b.size != c.size {
		return fmt.Errorf("NBD export %q changed its size", c.opts.Export)
	}
	for off := uint64(0); off < b.size; {
		var dirty []redoubt.Extent
		if dirty, off, err = b.blockStatus(off, stateDirty, stateDirty); err != nil {
			return err
		}
		for _, e := range dirty {
			fn(e)
		}
	}
	return nil
}

// blockStatus examines the export from off to end, which the server chooses. It returns the ranges
// whose flags, under mask, equal want.
func (c *Client) blockStatus(off uint64, mask, want uint32) (found []redoubt.Extent, end uint64, err error) {
	r := &request{command: cmdBlockStatus, extent: redoubt.Extent{Off: off, Len: min(maxStatus, c.size-off)}}
	if err := c.do(r); err != nil {
		return nil, off, err
	}
	for d := range slices.Chunk(r.status, 8) {
		e := redoubt.Extent{Off: off, Len: min(uint64(be.Uint32(d)), c.size-off)}
		off = e.End()
		switch last := len(found) - 1; {
		case e.Empty() || be.Uint32(d[4:])&mask != want:
		case last >= 0 && found[last].End() == e.Off:
			found[last].Len += e.Len
		default:
			found = append(found, e)
		}
	}
	return found, off, nil
}

// allocationCache holds the ranges that may hold data in one window of the export.
type allocationCache struct {
	mu         sync.Mutex
	start, end uint64
	data       []redoubt.Extent // ascending and disjoint
}

// NextData returns the next range at or after from that may hold anything but zeros. If the server
// cannot tell, that is the rest of the export. It assumes that no other client writes.
func (c *Client) NextData(from uint64) (redoubt.Extent, bool) {
	if from >= c.size {
		return redoubt.Extent{}, false
	}
	rest := redoubt.Extent{Off: from, Len: c.size - from}
	if !c.hasStatus {
		return rest, true
	}
	a := &c.allocation
	a.mu.Lock()
	defer a.mu.Unlock()
	if from < a.start || from > a.end {
		a.start, a.end, a.data = from, from, nil
	}
	for {
		if i := a.firstAfter(from); i < len(a.data) {
			return a.data[i].Intersect(rest), true
		}
		if a.end == c.size {
			return redoubt.Extent{}, false
		}
		data, end, err := c.dataFrom(a.end)
		if err != nil {
			return rest, true
		}
		// The window keeps the hole that from is in, however long it is.
		if n := len(a.data); n > 0 {
			a.start = a.data[n-1].End()
		}
		a.end, a.data = end, data
	}
}

// dataFrom returns the ranges that may hold data between off and end.
func (c *Client) dataFrom(off uint64) (data []redoubt.Extent, end uint64, err error) {
	data, end, err = c.blockStatus(off, stateZero, 0)
	if err != nil || !c.opts.ConfirmHoles {
		return data, end, err
	}
	again, secondEnd, err := c.blockStatus(off, stateZero, 0)
	both := allocationCache{start: off, end: min(end, secondEnd)}
	for _, e := range slices.Concat(data, again) {
		both.add(e)
	}
	return both.data, both.end, err
}

// firstAfter returns the index of the first range that ends after off.
func (a *allocationCache) firstAfter(off uint64) int {
	return sort.Search(len(a.data), func(i int) bool { return a.data[i].End() > off })
}

// add records a write.
func (a *allocationCache) add(e redoubt.Extent) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if e = e.Intersect(redoubt.Extent{Off: a.start, Len: a.end - a.start}); e.Empty() {
		return
	}
	off, end := e.Off, e.End()
	i := a.firstAfter(off)
	j := i
	for ; j < len(a.data) && a.data[j].Off <= end; j++ {
		off, end = min(off, a.data[j].Off), max(end, a.data[j].End())
	}
	a.data = slices.Replace(a.data, i, j, redoubt.Extent{Off: off, Len: end - off})
}
