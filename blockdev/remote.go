package blockdev

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/stack"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
)

// A read from other nodes can take seconds, and is repeated for as long as its data is unreachable.
// It must hold up nothing else meanwhile:
//
//   - It runs outside the disk's gate, so the applier does not wait for it. That is safe because the
//     applier changes only what is on this node.
//   - It has a goroutine of its own, and does not count against the connection's other slow reads.
//     Between two attempts it holds no buffer.
//   - When the disks move, it is interrupted, and the request goes to the next server. When the client
//     leaves or the server closes, it gets no reply.

const (
	// remoteRetry is the pause between two attempts to read unreachable data.
	remoteRetry = 250 * time.Millisecond
	// maxRemoteReads is how many remote reads of a connection may be outstanding before its further
	// requests have to wait. The kernel's client sends at most 128.
	maxRemoteReads = 256
	// spareRemoteRead is the longest remote read that gets a buffer when the server's budget has none.
	spareRemoteRead = 2 << 20
	// slowRemoteRead is the age at which a request counts as waiting, if an attempt has failed.
	slowRemoteRead = 4 * time.Second
)

// errUnanswered means that a READ has got no reply, and must be tried again, here or by another server.
var errUnanswered = errors.New("the read has not been answered")

// isRemote reports whether reading e may need another node.
func (d *disk) isRemote(e redoubt.Extent) bool {
	if d.remote == nil || !d.remote.IsRemote(e) {
		return false
	}
	gaps := []redoubt.Extent{e}
	d.mu.RLock()
	for _, layer := range []*intervals{d.active, d.frozen, &d.deferred} {
		var rest []redoubt.Extent
		for _, gap := range gaps {
			rest = layer.cover(gap, rest, func(piece) {})
		}
		gaps = rest
	}
	d.mu.RUnlock()
	return slices.ContainsFunc(gaps, d.remote.IsRemote)
}

// readLocal fills the parts of p that this node has, and returns the functions that fill the others.
func (d *disk) readLocal(p []byte, off uint64) (fetches []func(context.Context) (bool, error), err error) {
	_, err = d.readVia(p, off, true, func(p []byte, off uint64) (bool, error) {
		fetch, err := d.remote.ReadLocal(p, off)
		if fetch != nil {
			fetches = append(fetches, fetch)
		}
		return true, err
	})
	return fetches, err
}

// readRemote makes one attempt to fill p.
func (d *disk) readRemote(ctx context.Context, p []byte, off uint64) error {
	for {
		fetches, err := d.readLocal(p, off)
		stale := false
		for i := 0; i < len(fetches) && err == nil && !stale; i++ {
			stale, err = fetches[i](ctx)
		}
		if !stale {
			return err
		}
	}
}

// remoteReads is the state of a connection's reads from other nodes.
type remoteReads struct {
	ctx    context.Context // interrupts them
	cancel context.CancelFunc
	ending atomic.Bool // no more requests are read, so no attempt is repeated

	outstanding *semaphore.Weighted // requests
	attempts    *semaphore.Weighted // bytes
	retries     *semaphore.Weighted // the part of attempts that repeated ones may take, so that new requests get their turn
	spare       sync.Mutex          // held by the one read whose buffer is beyond the server's budget

	mu         sync.Mutex
	unanswered []byte // the requests that were interrupted
}

func (c *conn) startRemoteReads() (stop func()) {
	r := &c.remote
	r.ctx, r.cancel = context.WithCancel(c.writeContext())
	r.outstanding, r.attempts = semaphore.NewWeighted(maxRemoteReads), semaphore.NewWeighted(int64(c.srv.o.SlowBytes))
	r.retries = semaphore.NewWeighted(int64(c.srv.o.SlowBytes / 2))
	return r.cancel
}

// readRemotely starts to answer a READ that needs another node.
func (c *conn) readRemotely(req request) {
	r := &c.remote
	if !r.outstanding.TryAcquire(1) {
		c.commit()
		c.send()
		if r.outstanding.Acquire(r.ctx, 1) != nil {
			r.leaveUnanswered(req)
			return
		}
	}
	c.wg.Go(func() {
		defer r.outstanding.Release(1)
		stack.Grow()
		c.answerRemote(req)
	})
}

func (c *conn) answerRemote(req request) {
	r, repeated := &c.remote, false
	err := c.await(r.ctx, func() error {
		weight := max(c.weight(req), int64(c.srv.o.SlowBytes/c.srv.o.SlowReads))
		if share := min(weight, int64(c.srv.o.SlowBytes/2)); repeated {
			if r.retries.Acquire(r.ctx, share) != nil {
				return errUnanswered
			}
			defer r.retries.Release(share)
		}
		repeated = true
		if r.attempts.Acquire(r.ctx, weight) != nil {
			return errUnanswered
		}
		defer r.attempts.Release(weight)
		return c.answerRead(&req, c.readWithSpare)
	})
	if errors.Is(err, errUnanswered) {
		r.leaveUnanswered(req)
	} else if err != nil {
		c.raw.Close() // the reader loop notices
	}
}

// readWithSpare replaces stream, which would keep all other replies waiting during the read.
func (c *conn) readWithSpare(req *request) error {
	n := c.bufferLen(*req)
	if n > c.dataHeadLen()+spareRemoteRead {
		return c.stream(req)
	}
	c.remote.spare.Lock()
	defer c.remote.spare.Unlock()
	return c.readInto(replyBuffer(n), req)
}

// leaveUnanswered keeps a request for the session's next server, and interrupts the other remote reads.
func (r *remoteReads) leaveUnanswered(req request) {
	r.cancel()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.unanswered = appendRequest(r.unanswered, req)
}

// submitUnaligned waits while the rest of a sector is unreachable. So do the connection's later requests.
func (c *conn) submitUnaligned(kind redoubt.Kind, e redoubt.Extent, p []byte) error {
	submit := func() error { return c.vol.submitUnaligned(c.writeContext(), kind, e, p) }
	if c.vol.disk.remote == nil {
		return submit()
	}
	c.send()
	return c.await(c.writeContext(), submit)
}

// waitsAfter reports whether a request that has failed with err is tried again.
func (c *conn) waitsAfter(err error) bool {
	return c.vol.g.o.AwaitUnreachable && !c.isCopy() && redoubt.IsUnreachable(err)
}

// await repeats attempt while it finds data unreachable. It stops when ctx or the connection ends.
func (c *conn) await(ctx context.Context, attempt func() error) error {
	waits := &c.vol.g.waits
	w := waits.begin()
	defer waits.end(w)
	for {
		err := attempt()
		if !c.waitsAfter(err) || ctx.Err() != nil || c.remote.ending.Load() {
			return err
		}
		if waits.note(w, err) {
			c.log.Warn("NBD requests wait, because their data is unreachable", "err", err, "hint", redoubt.Hint(err))
		}
		if hungUp(c.raw) { // The reader loop may be too busy to notice.
			c.giveUp()
		}
		if uptime.Sleep(ctx, remoteRetry) != nil {
			return err
		}
	}
}

// Waiting describes the NBD requests that wait for data from other nodes.
type Waiting struct {
	Requests int
	Nodes    []redoubt.NodeID // that the failed attempts have named, sorted
	Err      error            // of the oldest request
}

// remoteWaits has the requests of a group that need other nodes.
type remoteWaits struct {
	mu     sync.Mutex
	all    map[*remoteWait]bool
	failed int // how many have an error
}

type remoteWait struct {
	since time.Time
	err   error // of the last attempt
}

func (ws *remoteWaits) begin() *remoteWait {
	w := &remoteWait{since: time.Now()}
	ws.mu.Lock()
	defer ws.mu.Unlock()
	if ws.all == nil {
		ws.all = map[*remoteWait]bool{}
	}
	ws.all[w] = true
	return w
}

// note records a failed attempt, and reports whether no other request was waiting after one.
func (ws *remoteWaits) note(w *remoteWait, err error) (first bool) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	first = ws.failed == 0
	if w.err == nil {
		ws.failed++
	}
	w.err = err
	return first
}

func (ws *remoteWaits) end(w *remoteWait) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	if w.err != nil {
		ws.failed--
	}
	delete(ws.all, w)
}

// Waiting returns the requests that have waited for data from other nodes for some seconds.
func (g *Group) Waiting() (out Waiting) {
	g.waits.mu.Lock()
	defer g.waits.mu.Unlock()
	var oldest time.Time
	for w := range g.waits.all {
		if e, ok := errors.AsType[*redoubt.UnreadableError](w.err); ok && time.Since(w.since) >= slowRemoteRead {
			out.Requests++
			out.Nodes = append(out.Nodes, e.Nodes...)
			if out.Err == nil || w.since.Before(oldest) {
				out.Err, oldest = e, w.since
			}
		}
	}
	slices.Sort(out.Nodes)
	out.Nodes = slices.Compact(out.Nodes)
	return out
}
