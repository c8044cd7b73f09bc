package compare

import (
	"context"
	"math/bits"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/extents"
	"github.com/redoubt-dr/redoubt/internal/base/slab"
	"github.com/redoubt-dr/redoubt/internal/base/throttle"
)

// Disks is what is compared here: disks that are written to all the time.
type Disks interface {
	// ReadCurrent fills p with the newest content.
	ReadCurrent(d redoubt.DiskID, p []byte, off uint64) error
	// NextData returns the next range that may hold anything but zeros.
	NextData(d redoubt.DiskID, from uint64) (redoubt.Extent, bool)
}

// Pacer decides when the local disks are read. Several comparisons may share one.
type Pacer interface {
	// Begin returns when about n bytes may be read and hashed. The caller calls end after that.
	Begin(ctx context.Context, n int64) (end func(), err error)
}

const (
	// readAhead is how many chunks are read at once: it is what a View gives from
	// one place at most.
	readAhead = 4
	// holeDiscount is how many times cheaper it is to read a hole than to read data.
	holeDiscount = 16
	// mostRuns is the most ranges of a chunk that are read one by one. Beyond that, one read is quicker.
	mostRuns = 32
)

// scanner hashes the chunks of one side of a comparison.
type scanner struct {
	nextData func(d redoubt.DiskID, from uint64) (redoubt.Extent, bool, error)
	read     func(ctx context.Context, d redoubt.DiskID, p []byte, off uint64) error
	parallel int        // how many reads may run at once
	lastData DiskExtent // the last result of nextData, kept because a file system searches up to its end each time

	digests    Digests // may be nil
	useStored  bool    // take sums from digests where it has them
	holeStride uint64  // read one in so many chunks of holes; 0: none

	rate      int64 // bytes a second; 0: no limit
	limit     throttle.Limiter
	pacer     Pacer  // may be nil
	dataBytes uint64 // read so far
	holeBytes uint64
}

func scanDisks(d Disks, rate int64, pacer Pacer) *scanner {
	return &scanner{
		rate: rate, pacer: pacer, parallel: 1,
		nextData: func(id redoubt.DiskID, from uint64) (redoubt.Extent, bool, error) {
			e, ok := d.NextData(id, from)
			return e, ok, nil
		},
		read: func(_ context.Context, id redoubt.DiskID, p []byte, off uint64) error {
			return d.ReadCurrent(id, p, off)
		},
	}
}

func scanImage(im Image, useStored bool) *scanner {
	s := &scanner{nextData: im.NextData, read: im.Read, parallel: 2 * readAhead}
	if with, ok := im.(interface{ Digests() Digests }); ok {
		s.digests, s.useStored = with.Digests(), useStored
	}
	return s
}

// begin is Pacer.Begin.
func (s *scanner) begin(ctx context.Context, n uint64) (end func(), err error) {
	if s.pacer == nil {
		return func() {}, nil
	}
	return s.pacer.Begin(ctx, int64(n))
}

// cost is the work done so far, in bytes of data.
func (s *scanner) cost() uint64 { return s.dataBytes + s.holeBytes/holeDiscount }

// dataChunks returns the first run of chunks in [from, to) that may hold data, or (to, to).
func (s *scanner) dataChunks(d redoubt.Disk, from, to uint64) (first, end uint64, err error) {
	e := s.lastData.Extent
	if s.lastData.Disk != d.ID || from*ChunkSize < e.Off || from*ChunkSize >= e.End() {
		var ok bool
		if e, ok, err = s.nextData(d.ID, from*ChunkSize); err != nil || !ok {
			return to, to, err
		}
		s.lastData = DiskExtent{d.ID, e}
	}
	first = min(to, max(from, e.Off/ChunkSize))
	return first, min(to, max(first+1, chunks(e.End()))), nil
}

// window returns the end of a range that begins at from, ends at or before to, and has at
// most maxData chunks of data.
func (s *scanner) window(d redoubt.Disk, from, to, maxData uint64) (uint64, error) {
	for from < to && maxData > 0 {
		first, end, err := s.dataChunks(d, from, to)
		if err != nil {
			return 0, err
		}
		n := min(end-first, maxData)
		from, maxData = first+n, maxData-n
	}
	return from, nil
}

// each calls fn for the chunks [from, to) in order. The tree is nil if the sum is a stored one, and
// zeroTree for a hole that was not read.
func (s *scanner) each(ctx context.Context, d redoubt.Disk, from, to uint64, fn func(c uint64, sum Sum, t *Tree)) error {
	for c := from; c < to; {
		first, end, err := s.dataChunks(d, c, to)
		if err != nil {
			return err
		}
		for ; c < first; c++ {
			t, err := s.hole(ctx, d, c)
			if err != nil {
				return err
			}
			fn(c, t.Sum, t)
		}
		for c < end {
			if sum, ok := s.stored(d, c); ok {
				fn(c, sum, nil)
				c++
				continue
			}
			trees, err := s.hash(ctx, d, c, s.unstored(d, c, min(end, c+readAhead)), s.useStored)
			if err != nil {
				return err
			}
			for _, t := range trees {
				fn(c, t.Sum, t)
				c++
			}
		}
	}
	return nil
}

// chunkSums is what both sides have in a chunk.
type chunkSums struct {
	chunk       uint64
	here, there Sum
	tree        *Tree // nil if here is a stored sum
}

// sumsOfBoth returns the sums of the chunks [from, to) here and in the server's slotBase. Both sides
// hash them at the same time.
func (s *scanner) sumsOfBoth(ctx context.Context, c *Client, d redoubt.Disk, from, to uint64) (sums []chunkSums, err error) {
	if err := c.AskSums(slotBase, d.ID, from, int(to-from)); err != nil {
		return nil, err
	}
	if err := s.each(ctx, d, from, to, func(c uint64, sum Sum, t *Tree) { sums = append(sums, chunkSums{chunk: c, here: sum, tree: t}) }); err != nil {
		return nil, err
	}
	there := make([]Sum, len(sums))
	err = c.TakeSums(there)
	for i := range sums {
		sums[i].there = there[i]
	}
	return sums, err
}

func (s *scanner) stored(d redoubt.Disk, c uint64) (Sum, bool) {
	if !s.useStored {
		return Sum{}, false
	}
	return s.digests.Sum(d, c)
}

// unstored returns the first chunk after from that has a stored sum, or to.
func (s *scanner) unstored(d redoubt.Disk, from, to uint64) uint64 {
	for c := from + 1; c < to; c++ {
		if _, ok := s.stored(d, c); ok {
			return c
		}
	}
	return to
}

// hole returns the tree of a chunk that is reported to be a hole. Once a sample has shown
// that such reports are wrong, all holes are read.
func (s *scanner) hole(ctx context.Context, d redoubt.Disk, c uint64) (*Tree, error) {
	if s.holeStride == 0 || c%s.holeStride != 0 {
		return zeroTree(), nil
	}
	if err := s.limit.Wait(ctx, ChunkSize/holeDiscount, s.rate); err != nil {
		return nil, err
	}
	end, err := s.begin(ctx, ChunkSize)
	if err != nil {
		return nil, err
	}
	defer end()
	trees, _, err := s.readTrees(ctx, d, c, make([]Leaves, 1))
	if err != nil {
		return nil, err
	}
	s.holeBytes += ChunkSize
	if trees[0].Sum != ZeroSum() {
		s.holeStride = 1
	}
	return trees[0], nil
}

// hash reads the chunks [from, to), and records their sums. With reuse, it does not read the blocks
// whose sums are stored.
func (s *scanner) hash(ctx context.Context, d redoubt.Disk, from, to uint64, reuse bool) (trees []*Tree, err error) {
	end, err := s.begin(ctx, (to-from)*ChunkSize)
	if err != nil {
		return nil, err
	}
	var n uint64
	hash := func(leaves []Leaves) (sums []Sum, err error) {
		if !reuse {
			clear(leaves)
		}
		trees, n, err = s.readTrees(ctx, d, from, leaves)
		for i, t := range trees {
			sums, leaves[i].Sums = append(sums, t.Sum), t.leaves
		}
		return sums, err
	}
	if store, ok := s.digests.(LeafDigests); ok {
		err = store.RecordLeaves(ctx, d, from, to, hash)
	} else {
		err = s.record(ctx, d, from, to, func() ([]Sum, error) { return hash(make([]Leaves, to-from)) })
	}
	if end(); err != nil {
		return nil, err
	}
	s.dataBytes += n
	return trees, s.limit.Wait(ctx, int64(n), s.rate)
}

// hashNodes reads only some nodes of a chunk. The tree has their leaves, and its Sum is zero, unless
// they are all of the chunk: then it is complete.
func (s *scanner) hashNodes(ctx context.Context, d redoubt.Disk, c uint64, nodes uint16) (*Tree, error) {
	if all := whole(d.Size, c); all.nodes()&^nodes == 0 {
		trees, err := s.hash(ctx, d, c, c+1, false)
		if err != nil {
			return nil, err
		}
		return trees[0], nil
	}
	chunk, buf := redoubt.Extent{Off: c * ChunkSize, Len: min(ChunkSize, d.Size-c*ChunkSize)}, slab.Get(ChunkSize)
	defer slab.Put(buf)
	clear(buf)
	read := func() ([]Sum, error) {
		for n := range uint64(fanOut) {
			e := chunk.Intersect(redoubt.Extent{Off: chunk.Off + n*nodeSize, Len: nodeSize})
			if nodes&(1<<n) == 0 || e.Empty() {
				continue
			}
			s.dataBytes += e.Len
			if err := s.read(ctx, d.ID, buf[n*nodeSize:][:e.Len], e.Off); err != nil {
				return nil, err
			}
		}
		return nil, nil
	}
	size := uint64(bits.OnesCount16(nodes)) * nodeSize
	if err := s.limit.Wait(ctx, int64(size), s.rate); err != nil {
		return nil, err
	}
	end, err := s.begin(ctx, size)
	if err != nil {
		return nil, err
	}
	defer end()
	if err := s.record(ctx, d, c, c, read); err != nil { // it stores nothing, but waits for writes to be visible
		return nil, err
	}
	t := new(Tree)
	newHasher().tree(buf, t)
	t.Sum = Sum{}
	return t, nil
}

// record calls hash, and stores the sums that it returns if there is a place for them.
func (s *scanner) record(ctx context.Context, d redoubt.Disk, from, to uint64, hash func() ([]Sum, error)) error {
	if s.digests != nil {
		return s.digests.Record(ctx, d, from, to, hash)
	}
	_, err := hash()
	return err
}

// readTrees reads what is unknown of the chunks from a chunk on, and hashes them on all processors.
// It also returns how many bytes it has read.
func (s *scanner) readTrees(ctx context.Context, d redoubt.Disk, from uint64, stored []Leaves) (_ []*Tree, read uint64, _ error) {
	start := from * ChunkSize
	buf := slab.Get(int(min(uint64(len(stored))*ChunkSize, d.Size-start)))
	defer slab.Put(buf)
	var g errgroup.Group
	g.SetLimit(s.parallel)
	for _, e := range unknownRanges(stored, uint64(len(buf))) {
		read += e.Len
		g.Go(func() error { return s.read(ctx, d.ID, buf[e.Off:e.End()], start+e.Off) })
	}
	if err := g.Wait(); err != nil {
		return nil, 0, err
	}
	trees := make([]*Tree, len(stored))
	var hashing sync.WaitGroup
	for i := range trees {
		trees[i] = new(Tree)
		hashing.Go(func() { newHasher().treeWith(buf[i*ChunkSize:min(len(buf), (i+1)*ChunkSize)], &stored[i], trees[i]) })
	}
	hashing.Wait()
	return trees, read, nil
}

// unknownRanges returns what must be read of neighbouring chunks that have n bytes in all. It forgets
// the leaves of a chunk that is better read whole.
func unknownRanges(stored []Leaves, n uint64) (ranges []redoubt.Extent) {
	for i := range stored {
		chunk := redoubt.Extent{Off: uint64(i) * ChunkSize, Len: ChunkSize}.Intersect(redoubt.Extent{Len: n})
		unknown := whole(chunk.Len, 0)
		unknown.Remove(stored[i].Known)
		runs := unknown.runs(chunk.Len)
		if len(runs) > mostRuns {
			stored[i].Known, runs = Mask{}, []redoubt.Extent{{Len: chunk.Len}}
		}
		for _, e := range runs {
			ranges = append(ranges, redoubt.Extent{Off: chunk.Off + e.Off, Len: e.Len})
		}
	}
	return extents.Union(ranges)
}
