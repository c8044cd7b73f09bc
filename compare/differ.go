package compare

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt"
)

const (
	// A Differ ends a window after differData chunks of data, or once it has been reading for differTime.
	differData = 16
	differTime = 250 * time.Millisecond
	// The windows under way grow from firstWindows to mostWindows, so that a caller that stops early
	// wastes little. mostWindows allow 3 GiB a second at a round trip of 80 ms.
	firstWindows = 4
	mostWindows  = 16
	// differReads is how many chunks a Differ reads and hashes at once.
	differReads = 4
)

// Differ finds the blocks in which the local disks differ from the newest content at the server, so
// that the caller can send them. A block that is written meanwhile may be found or not.
type Differ struct {
	Client *Client
	Group  redoubt.GroupID
	UUID   string
	Disks  Disks // read by several goroutines at once
	Rate   int64 // bytes a second that are read here at most; 0: no limit
	Pacer  Pacer // admits the reads here; may be nil
	Urgent bool  // see Ask.Urgent
	Stored bool  // see Ask.Stored and Ask.StoredLeaves

	l     *scanner
	at    redoubt.Position
	there []redoubt.Disk
}

// Open opens the newest content at the server, whole or not.
func (f *Differ) Open() error { return f.OpenAt(redoubt.Position{}) }

// OpenAt opens a recovery point instead, unless at is zero. redoubt.ErrNotFound: it is none.
func (f *Differ) OpenAt(at redoubt.Position) error {
	f.l = scanDisks(f.Disks, f.Rate, f.Pacer)
	o, err := f.Client.Open(Ask{Group: f.Group, UUID: f.UUID, Slot: slotBase, At: at, Torn: at.IsZero(), Urgent: f.Urgent, Stored: f.Stored, StoredLeaves: f.Stored})
	f.at, f.there = o.At, o.Disks
	return err
}

// Opened returns the position and the disks that are open at the server.
func (f *Differ) Opened() (redoubt.Position, []redoubt.Disk) { return f.at, f.there }

// Smaller reports whether d is smaller in what was opened at the server.
func (f *Differ) Smaller(d redoubt.Disk) bool {
	return slices.ContainsFunc(f.there, func(k redoubt.Disk) bool { return k.ID == d.ID && k.Size < d.Size })
}

// window is a range of chunks that one request compares.
type window struct {
	first  uint64
	chunks []*localChunk
	read   sync.WaitGroup // for the chunks

	done  chan struct{} // closed when found and err are set
	found []redoubt.Extent
	err   error
}

// localChunk is the result of reading a chunk here.
type localChunk struct {
	tree *Tree
	err  error
}

func (w *window) end() uint64 { return w.first + uint64(len(w.chunks)) }

// Each calls fn for each window of the disk from the offset from on, in order, with the merged blocks
// of it that differ, and the offset at which it ends. A window is read in about a second at most, so that
// what was found is sent, and seen, meanwhile.
//
// Later windows are read and compared while earlier ones wait for the server or for fn. The disks are
// not read after Each has returned.
func (f *Differ) Each(ctx context.Context, d redoubt.Disk, from uint64, fn func(found []redoubt.Extent, upTo uint64) error) error {
	ctx, cancel := context.WithCancel(ctx)
	var reading sync.WaitGroup
	defer reading.Wait()
	defer cancel()
	windows, room := make(chan *window, mostWindows), make(chan struct{}, mostWindows)
	allow := func(n int) {
		for range n {
			room <- struct{}{}
		}
	}
	allow(firstWindows)
	var readErr error
	reading.Go(func() {
		defer close(windows)
		readErr = f.readWindows(ctx, d, from/ChunkSize, room, windows)
	})
	allowed := firstWindows
	for w := range windows {
		select {
		case <-w.done:
		case <-ctx.Done():
			return ctx.Err()
		}
		if w.err != nil {
			return w.err
		}
		if err := fn(w.found, min(d.Size, w.end()*ChunkSize)); err != nil {
			return err
		}
		if allow(1); allowed < mostWindows {
			allowed++
			allow(1)
		}
	}
	return readErr
}

// readWindows starts one window after another, each when there is room for it.
func (f *Differ) readWindows(ctx context.Context, d redoubt.Disk, from uint64, room <-chan struct{}, windows chan<- *window) error {
	readers := make(chan struct{}, differReads)
	defer func() { // Wait for the reads.
		for range differReads {
			readers <- struct{}{}
		}
	}()
	for from < chunks(d.Size) {
		select {
		case <-room:
		case <-ctx.Done():
			return ctx.Err()
		}
		w := &window{first: from, done: make(chan struct{})}
		if err := f.startReads(ctx, d, w, readers); err != nil {
			return err
		}
		f.Client.wg.Go(func() { // If Each ends early, the responses must still be received.
			defer close(w.done)
			w.found, w.err = f.compare(ctx, d, w)
		})
		windows <- w
		from = w.end()
	}
	return nil
}

// startReads adds chunks to w until it is full, and starts to read those that may have data.
func (f *Differ) startReads(ctx context.Context, d redoubt.Disk, w *window, readers chan struct{}) error {
	l, to, left := f.l, min(chunks(d.Size), w.first+WindowChunks), uint64(differData)
	if f.Rate > 0 {
		left = min(left, max(1, uint64(f.Rate)/ChunkSize))
	}
	for began := time.Now(); w.end() < to; {
		first, end, err := l.dataChunks(d, w.end(), to)
		if err != nil {
			return err
		}
		for w.end() < first {
			w.chunks = append(w.chunks, &localChunk{tree: zeroTree()})
		}
		for c := first; c < end; c++ {
			if err := l.limit.Wait(ctx, int64(min(ChunkSize, d.Size-c*ChunkSize)), l.rate); err != nil {
				return err
			}
			readers <- struct{}{}
			endRead, err := l.begin(ctx, ChunkSize)
			if err != nil {
				<-readers
				return err
			}
			local := new(localChunk)
			w.chunks = append(w.chunks, local)
			w.read.Go(func() {
				defer func() { endRead(); <-readers }()
				var trees []*Tree
				if trees, _, local.err = l.readTrees(ctx, d, c, make([]Leaves, 1)); local.err == nil {
					local.tree = trees[0]
				}
			})
			if left--; left == 0 || time.Since(began) >= differTime {
				return nil
			}
		}
	}
	return nil
}

// compare returns the blocks of a window that differ.
func (f *Differ) compare(ctx context.Context, d redoubt.Disk, w *window) ([]redoubt.Extent, error) {
	there := make([]Sum, len(w.chunks))
	if err := f.Client.sums(slotBase, d.ID, w.first, there); err != nil {
		return nil, err
	}
	if w.read.Wait(); ctx.Err() != nil {
		return nil, ctx.Err()
	}
	var todo []Suspect
	for i, here := range w.chunks {
		if c := w.first + uint64(i); here.err != nil {
			return nil, here.err
		} else if here.tree.Sum != there[i] {
			todo = append(todo, Suspect{Chunk: c, Mask: whole(d.Size, c), Tree: here.tree})
		}
	}
	masks, err := f.Client.Differ(slotBase, d.ID, todo)
	if err != nil {
		return nil, err
	}
	var out []redoubt.Extent
	for i, m := range masks {
		m.each(d, todo[i].Chunk, func(x DiskExtent) {
			if n := len(out); n > 0 && out[n-1].End() == x.Extent.Off {
				out[n-1].Len += x.Extent.Len
			} else {
				out = append(out, x.Extent)
			}
		})
	}
	return out, nil
}
