package archive

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"

	"github.com/redoubt-dr/redoubt"
)

const (
	readCache    = 128 << 20
	window       = 4 << 20 // the unit of reading ahead
	windowsAhead = 4
)

// A Reader reads the disks of a point. It fetches only what is needed, and checks every block
// against its hash. It may be used concurrently.
type Reader struct {
	point   Point
	store   *store
	ctx     context.Context
	cancel  context.CancelFunc
	options ReadOptions

	mu          sync.Mutex
	streams     map[redoubt.DiskID]stream
	prefetching int
	prefetches  sync.WaitGroup
}

// ReadOptions make a Reader suitable for restoring one disk.
type ReadOptions struct {
	// Have holds earlier copies of the disk. Their blocks that match their hashes are not downloaded.
	Have []io.ReaderAt
	// Missing makes EachData skip damage. It receives the ranges that were skipped, in any order.
	Missing func(redoubt.Extent)
}

// With returns a reader for EachData that uses the options. It shares the caches of r, and ends with r.
func (r *Reader) With(o ReadOptions) *Reader {
	s := *r.store
	if o.Missing != nil {
		s.lost = &losses{manifest: r.point.manifest.object}
	}
	return &Reader{point: r.point, store: &s, ctx: r.ctx, cancel: r.cancel, options: o, streams: map[redoubt.DiskID]stream{}}
}

// A stream is a run of consecutive reads from one disk.
type stream struct{ start, end, fetched uint64 }

// Open returns a reader that works until ctx ends. It sends no request.
func (a *Archive) Open(ctx context.Context, p Point) *Reader {
	r := &Reader{point: p, store: a.newStore(p.manifest.Pages, readCache), streams: map[redoubt.DiskID]stream{}}
	r.ctx, r.cancel = context.WithCancel(ctx)
	return r
}

// Close ends all reads. It never fails.
func (r *Reader) Close() error {
	r.mu.Lock()
	r.cancel()
	r.mu.Unlock()
	r.prefetches.Wait()
	return nil
}

// Position returns the position of the point.
func (r *Reader) Position() redoubt.Position { return r.point.Position }

// Disks returns the disks of the point.
func (r *Reader) Disks() []redoubt.Disk { return r.point.Disks }

func (r *Reader) disk(id redoubt.DiskID) (redoubt.Disk, error) {
	i := slices.IndexFunc(r.point.Disks, func(d redoubt.Disk) bool { return d.ID == id })
	if i < 0 {
		return redoubt.Disk{}, &redoubt.Error{Op: "read archived disk", Object: id.String(), Err: redoubt.ErrNotFound}
	}
	return r.point.Disks[i], nil
}

func (r *Reader) entries(ctx context.Context, d redoubt.Disk, level int, e redoubt.Extent) ([]entry, error) {
	return r.store.entries(ctx, r.point.manifest.Roots[d.ID], level, e.Off, e.End())
}

// ReadAt fills p with the disk's bytes at off.
func (r *Reader) ReadAt(id redoubt.DiskID, p []byte, off uint64) error {
	d, err := r.disk(id)
	e := redoubt.Extent{Off: off, Len: uint64(len(p))}
	switch {
	case err != nil:
		return err
	case !e.Within(d.Size):
		return &redoubt.Error{Op: "read archived disk", Object: d.Name, Err: fmt.Errorf("the range %s: %w", e, redoubt.ErrOutOfRange)}
	}
	r.readAhead(d, e)
	for part := range slices.Chunk(p, window) {
		if _, err := r.read(r.ctx, d, part, off); err != nil {
			return err
		}
		off += window
	}
	return nil
}

// read fills p, and returns the entries of its blocks.
func (r *Reader) read(ctx context.Context, d redoubt.Disk, p []byte, off uint64) (entries []entry, err error) {
	defer func() {
		if err != nil {
			err = &redoubt.Error{Op: fmt.Sprintf("read offset %d of archived disk", off), Object: d.Name, Err: err}
		}
	}()
	if entries, err = r.entries(ctx, d, 0, redoubt.Extent{Off: off, Len: uint64(len(p))}); err != nil {
		return nil, err
	}
	refs, local := refsOf(entries), make([][]byte, len(entries))
	for _, have := range r.options.Have {
		old := make([]byte, len(entries)*blockSize)
		_, _ = have.ReadAt(old, int64(off-off%blockSize)) // what cannot be read does not match
		for i, e := range entries {
			if block := old[i*blockSize:][:blockSize]; !refs[i].empty() && keyedHash(r.store.a.blockKey, block) == e.sum {
				refs[i], local[i] = ref{}, block
			}
		}
	}
	chunks, err := r.store.blobs(ctx, refs)
	if err != nil {
		return nil, err
	}
	skip := off % blockSize
	for i, e := range entries {
		block := zeroBlock[:]
		if local[i] != nil {
			block = local[i]
		} else if !e.empty() {
			chunk, at := chunks[e.ref], int(e.block)*blockSize
			if len(chunk) < at+blockSize || keyedHash(r.store.a.blockKey, chunk[at:at+blockSize]) != e.sum {
				return nil, damaged("a block does not match its hash")
			}
			block = chunk[at : at+blockSize]
		}
		p, skip = p[copy(p, block[skip:]):], 0
	}
	return entries, nil
}

// readAhead fetches what follows a run of consecutive reads. It stays as far ahead as the run is
// long, up to windowsAhead windows, so that short runs waste little.
func (r *Reader) readAhead(d redoubt.Disk, e redoubt.Extent) {
	r.mu.Lock()
	defer r.mu.Unlock()
	s := r.streams[d.ID]
	// Clients with several requests in flight deliver them slightly out of order.
	if e.Off+window < s.end || e.Off > s.end+4*e.Len {
		s = stream{start: e.Off}
	}
	s.start, s.end = min(s.start, e.Off), max(s.end, e.End())
	s.fetched = max(s.fetched, s.end)
	run := s.end - s.start
	step := min(window, run)
	for run > e.Len && s.fetched < min(d.Size, s.end+min(run, windowsAhead*window)) && r.prefetching < windowsAhead && r.ctx.Err() == nil {
		next := redoubt.Extent{Off: s.fetched, Len: min(step, d.Size-s.fetched)}
		s.fetched = next.End()
		r.prefetching++
		r.prefetches.Go(func() {
			if entries, err := r.entries(r.ctx, d, 0, next); err == nil {
				_, _ = r.store.blobs(r.ctx, refsOf(entries)) // the read that needs them reports errors
			}
			r.mu.Lock()
			defer r.mu.Unlock()
			r.prefetching--
		})
	}
	r.streams[d.ID] = s
}

// EachData calls fn for all parts of a disk that are not zeros, in order. data is valid only during
// the call.
func (r *Reader) EachData(ctx context.Context, id redoubt.DiskID, fn func(off uint64, data []byte) error) error {
	d, err := r.disk(id)
	if err != nil {
		return err
	}
	for off := uint64(0); off < d.Size && err == nil; off += spans[rootLevel] {
		err = r.eachData(ctx, d, redoubt.Extent{Off: off, Len: min(spans[rootLevel], d.Size-off)}, fn)
	}
	return err
}

// RegionSize is the size and alignment of the parts of a disk that DataRegions counts: the leaves of its tree.
const RegionSize = 256 << 10

// DataRegions returns how many regions of a disk hold data. It leaves out damaged parts of the block map.
func (r *Reader) DataRegions(ctx context.Context, id redoubt.DiskID) (uint64, error) {
	return r.countLeaves(ctx, rootLevel, []ref{r.point.manifest.Roots[id]})
}

func (r *Reader) countLeaves(ctx context.Context, level int, refs []ref) (count uint64, _ error) {
	if refs = slices.DeleteFunc(refs, ref.empty); level == 0 {
		return uint64(len(refs)), nil
	}
	nodes, err := r.store.nodes(ctx, level, refs...)
	if errors.Is(err, errDamaged) {
		return 0, nil
	}
	for i := 0; i < len(nodes) && err == nil; i++ {
		var n uint64
		n, err = r.countLeaves(ctx, level-1, refsOf(nodes[i].entries))
		count += n
	}
	return count, err
}

// A load is a window that is being read.
type load struct {
	off     uint64
	data    []byte
	entries []entry
	missing []redoubt.Extent
	err     error
	done    chan struct{}
}

// eachData is EachData for a range that starts at a multiple of spans[2].
func (r *Reader) eachData(ctx context.Context, d redoubt.Disk, e redoubt.Extent, fn func(off uint64, data []byte) error) error {
	var running sync.WaitGroup
	defer running.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(r.ctx, cancel)()
	var queue []*load
	err := r.eachWindow(ctx, d, 2, e, func(w redoubt.Extent) error {
		l := &load{off: w.Off, data: make([]byte, w.Len), done: make(chan struct{})}
		running.Go(func() {
			defer close(l.done)
			if l.entries, l.err = r.read(ctx, d, l.data, l.off); r.skips(l.err) {
				l.err = r.salvage(ctx, d, l, w, RegionSize)
			}
		})
		if queue = append(queue, l); len(queue) <= windowsAhead {
			return nil
		}
		oldest := queue[0]
		queue = slices.Delete(queue, 0, 1)
		return oldest.deliver(fn, r.options.Missing)
	})
	for _, l := range queue {
		if err == nil {
			err = l.deliver(fn, r.options.Missing)
		}
	}
	return err
}

// eachWindow calls fn for the windows of a range that hold data, descending from the given level.
func (r *Reader) eachWindow(ctx context.Context, d redoubt.Disk, level int, e redoubt.Extent, fn func(redoubt.Extent) error) error {
	if e.Empty() {
		return nil
	}
	entries, err := r.entries(ctx, d, level, e)
	if r.skips(err) {
		r.options.Missing(e)
		return nil
	}
	step := max(window, spans[level])
	for group := range slices.Chunk(entries, int(step/spans[level])) {
		part := redoubt.Extent{Off: e.Off, Len: min(step, e.Len)}
		e.Off, e.Len = part.End(), e.Len-part.Len
		switch {
		case err != nil:
			return err
		case allEmpty(group):
		case level == 1:
			err = fn(part)
		default:
			err = r.eachWindow(ctx, d, level-1, part, fn)
		}
	}
	return err
}

// deliver waits for the load, and calls fn for its runs of blocks that are not zeros.
func (l *load) deliver(fn func(off uint64, data []byte) error, missing func(redoubt.Extent)) error {
	if <-l.done; l.err != nil {
		return l.err
	}
	for _, e := range l.missing {
		missing(e)
	}
	for to := 0; to < len(l.entries); to++ {
		from := to
		for to < len(l.entries) && !l.entries[to].empty() {
			to++
		}
		if to > from {
			if err := fn(l.off+uint64(from*blockSize), l.data[from*blockSize:min(to*blockSize, len(l.data))]); err != nil {
				return err
			}
		}
	}
	return nil
}
