package export

import (
	"bytes"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt/internal/base/bell"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
)

// Storing a short read takes about half as long as fetching it, so its client does not wait for that.
// The read is set aside, and stored with the others of the next few milliseconds. If they arrive
// faster than they are stored, their clients store them, which bounds the memory.
const (
	shortRead       = 64 << 10 // the most bytes of a read that is set aside
	maxPendingBytes = 1 << 20  // of all such reads of an instance, beside those that are being stored
	keepDelay       = 10 * time.Millisecond
)

// clientRead is what a client has read from the base of one of a hydrator's disks.
type clientRead struct {
	disk    int
	p       []byte
	off     uint64
	version uint64 // of the overlay, before the read
}

// pendingReads are the short reads that wait to be stored.
type pendingReads struct {
	first bell.Bell // rings when the list is no longer empty

	mu    sync.Mutex
	reads []clientRead
	bytes int
}

// add sets a copy of r aside, unless it is long or too many are waiting.
func (q *pendingReads) add(r clientRead) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(r.p) > shortRead || q.bytes+len(r.p) > maxPendingBytes {
		return false
	}
	r.p = bytes.Clone(r.p)
	if q.reads, q.bytes = append(q.reads, r), q.bytes+len(r.p); len(q.reads) == 1 {
		q.first.Ring()
	}
	return true
}

func (q *pendingReads) take() (reads []clientRead) {
	q.mu.Lock()
	defer q.mu.Unlock()
	reads, q.reads, q.bytes = q.reads, nil, 0
	return reads
}

// keepPending stores the reads that are set aside, until the hydrator stops.
func (h *hydrator) keepPending() {
	for {
		h.pending.first.Wait(h.ctx, nil)
		if uptime.Sleep(h.ctx, keepDelay) != nil {
			return
		}
		h.keep(h.pending.take()...)
	}
}

// keep stores reads in the overlays, if the node has space to spare for all of them.
func (h *hydrator) keep(reads ...clientRead) {
	var n uint64
	for _, r := range reads {
		n += uint64(len(r.p))
	}
	if h.syncFailed.Load() || !h.hasSpare(n) {
		return
	}
	for _, r := range reads {
		h.overlays[r.disk].keep(r.p, r.off, r.version)
	}
}
