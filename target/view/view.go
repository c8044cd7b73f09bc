package view

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/target/index"
)

// View is the disks of a group as they were at one position. It is read-only
// and lazy: opening reads at most one head per epoch, reading fetches what is
// asked for. It stays right while the store goes on. Methods may be called
// concurrently.
type View struct {
	r      *Reader
	pos    redoubt.Position
	disks  []redoubt.Disk
	group  catalog.Group
	index  atomic.Pointer[uncompacted]
	ahead  ahead
	ctx    context.Context
	cancel context.CancelFunc

	release func() // ends the lease
}

const (
	readTimeout   = 30 * time.Second // of one ReadAt or NextData
	parallelReads = 4                // blocks that one ReadAt fetches at the same time
	partsPerBlock = 2                // a ReadAt that needs more pieces of one block fetches the whole block
	nextDataMax   = 4 << 20          // longest extent that NextData returns, in bytes
)

// Position is the point that the View shows.
func (v *View) Position() redoubt.Position { return v.pos }

// Disks are the group's disks, as they were at the point.
func (v *View) Disks() []redoubt.Disk { return v.disks }

// Close ends reads that are under way; later ones fail with ErrClosed.
func (v *View) Close() error {
	v.cancel()
	v.release()
	return nil
}

func (v *View) disk(d redoubt.DiskID) (redoubt.Disk, error) {
	for _, k := range v.disks {
		if k.ID == d {
			return k, nil
		}
	}
	return redoubt.Disk{}, &redoubt.Error{Op: "read disk", Object: d.String(), Err: redoubt.ErrNotFound}
}

// within returns the disk, of which e must be a range.
func (v *View) within(d redoubt.DiskID, e redoubt.Extent) (redoubt.Disk, error) {
	disk, err := v.disk(d)
	if err == nil && !e.Within(disk.Size) {
		err = &redoubt.Error{Op: "read disk", Object: disk.Name, Err: fmt.Errorf("the range %s was requested from a disk of %d bytes: %w", e, disk.Size, redoubt.ErrOutOfRange)}
	}
	return disk, err
}

func (v *View) begin() (context.Context, context.CancelFunc, error) {
	if v.ctx.Err() != nil {
		return nil, nil, &redoubt.Error{Op: "read recovery point", Object: v.pos.String(), Err: redoubt.ErrClosed}
	}
	ctx, cancel := context.WithTimeout(v.ctx, readTimeout)
	return ctx, cancel, nil
}

// read has fn read a range of the disk within readTimeout, after it was found to
// be one, and says of its error what was read.
func (v *View) read(d redoubt.DiskID, e redoubt.Extent, fn func(ctx context.Context, disk redoubt.Disk) error) error {
	disk, err := v.within(d, e)
	if err != nil {
		return err
	}
	ctx, cancel, err := v.begin()
	if err != nil {
		return err
	}
	defer cancel()
	if err := fn(ctx, disk); err != nil {
		return &redoubt.Error{Op: "read recovery point " + v.pos.String() + " of disk", Object: disk.Name, Err: classify(err)}
	}
	return nil
}

// classify decides between lost and unreachable where the shards have not. What they have supplied is
// lost if it fails its checksum. Anything else, such as a time-out, says nothing about the data.
func classify(err error) error {
	if _, decided := errors.AsType[*redoubt.UnreadableError](err); decided || err == nil {
		return err
	}
	return &redoubt.UnreadableError{Lost: errors.Is(err, redoubt.ErrCorrupt), Err: err}
}

// ReadAt fills p with the disk's bytes from off on. Every byte was verified
// against the checksum that was made where it entered Redoubt; if that cannot
// be done, it returns an error and p has no meaning. See redoubt.IsLost
// and redoubt.IsUnreachable. No read waits for a node to return.
func (v *View) ReadAt(d redoubt.DiskID, p []byte, off uint64) error {
	return v.ReadContext(context.Background(), d, p, off)
}

// ReadContext is like ReadAt, but also ends with caller.
func (v *View) ReadContext(caller context.Context, d redoubt.DiskID, p []byte, off uint64) error {
	e := redoubt.Extent{Off: off, Len: uint64(len(p))}
	return v.read(d, e, func(ctx context.Context, disk redoubt.Disk) error {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		defer context.AfterFunc(caller, cancel)()
		sequential := v.prefetch(disk, e)
		return v.retry(ctx, func() error { return v.readCached(ctx, d, p, off, sequential) })
	})
}

// ReadThrough is ReadAt with few large fetches and past the cache: for those
// who read everything once.
func (v *View) ReadThrough(d redoubt.DiskID, p []byte, off uint64) error {
	return v.read(d, redoubt.Extent{Off: off, Len: uint64(len(p))}, func(ctx context.Context, _ redoubt.Disk) error {
		return v.readBulk(ctx, d, p, off)
	})
}

// ReadOnce is ReadThrough for a large range. For a small one it fetches as little as it can, and
// shares the stored blocks with other reads. It never reads ahead.
func (v *View) ReadOnce(d redoubt.DiskID, p []byte, off uint64) error {
	if len(p) >= largeWrite {
		return v.ReadThrough(d, p, off)
	}
	return v.read(d, redoubt.Extent{Off: off, Len: uint64(len(p))}, func(ctx context.Context, _ redoubt.Disk) error {
		return v.retry(ctx, func() error { return v.readCached(ctx, d, p, off, false) })
	})
}

// readCached fills p by way of the cache. For a sequential reader it fetches whole blocks.
func (v *View) readCached(ctx context.Context, d redoubt.DiskID, p []byte, off uint64, sequential bool) error {
	pieces, err := v.Lookup(ctx, d, redoubt.Extent{Off: off, Len: uint64(len(p))})
	if err != nil {
		return err
	}
	uses := map[blockKey]int{}
	var last *index.Piece // fetched by this goroutine: most reads have only one piece
	for i := range pieces {
		if q := &pieces[i]; q.Kind == index.Data {
			uses[v.blockOf(q)]++
			last = q
		} else {
			clear(p[q.Extent.Off-off:][:q.Extent.Len])
		}
	}
	var fetches errgroup.Group
	fetches.SetLimit(parallelReads)
	for i := range pieces {
		q := &pieces[i]
		if q.Kind != index.Data {
			continue
		}
		dst, whole := p[q.Extent.Off-off:][:q.Extent.Len], sequential || uses[v.blockOf(q)] > partsPerBlock
		if q == last {
			err = v.fill(ctx, q, dst, whole)
		} else {
			fetches.Go(func() error { return v.fill(ctx, q, dst, whole) })
		}
	}
	return cmp.Or(err, fetches.Wait())
}

// blockOf returns the block that holds a data piece.
func (v *View) blockOf(q *index.Piece) blockKey {
	return blockKey{segmentKey{v.series(q.Ref.Epoch), q.Ref.Ordinal}, q.Ref.Block}
}

// fill copies the bytes of a data piece. Unless whole is set, it avoids fetching the whole block.
func (v *View) fill(ctx context.Context, q *index.Piece, dst []byte, whole bool) error {
	k := v.blockOf(q)
	if !whole {
		if b, ok := v.r.blocks.Get(cacheKey{blockKey: k}); ok {
			return b.copyPiece(q, dst)
		}
		if err := v.r.readPart(ctx, k, q, dst); !errors.Is(err, errNeedsBlock) {
			return err
		}
	}
	b, err := v.r.block(ctx, k)
	if whole && partMayBeGood(err) {
		if err := v.r.readPart(ctx, k, q, dst); err == nil || redoubt.IsUnreachable(err) {
			return err
		}
	}
	if err != nil {
		return err
	}
	return b.copyPiece(q, dst)
}

// partMayBeGood reports whether a smaller read may succeed where one has failed with err.
func partMayBeGood(err error) bool {
	return errors.Is(err, redoubt.ErrCorrupt) || errors.Is(err, redoubt.ErrUnavailable)
}

// NextData returns the next extent at or after from that may hold anything but
// zeros, at most 4 MiB of it; ok is false if there is none up to the disk's end.
func (v *View) NextData(d redoubt.DiskID, from uint64) (e redoubt.Extent, ok bool, err error) {
	disk, err := v.disk(d)
	if err != nil {
		return e, false, err
	}
	ctx, cancel, err := v.begin()
	if err != nil {
		return e, false, err
	}
	defer cancel()
	e, ok, err = v.nextData(ctx, d, from, disk.Size, nextDataMax)
	return e, ok, classify(err)
}
