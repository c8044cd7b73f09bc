package blockdev

import (
	"time"

	"github.com/redoubt-dr/redoubt/journal"
)

// This file decides when writes are deferred, when the backlog is destaged, and
// how writers are slowed that are faster than that.

const (
	// mostBacklog bounds what a clean stop has to write, and a start to look at.
	mostBacklog = 4 << 30
	// fewestSegments is the smallest journal with a backlog: room comes back by the segment.
	fewestSegments = 16
	// burstRound is after how many bytes a round begins in a burst. It copies nothing
	// then, and a few chunks that are used again cost less than many new ones.
	burstRound = 8 << 20
)

// room is what a backlog may take, in bytes.
type room struct {
	limit  int64 // of the journal; 0: nothing is deferred
	stride int64 // destaged, and then synced, at a time
	burst  int64 // of large writes within an ApplyInterval
}

func roomFor(o *GroupOptions, st journal.Stats) room {
	limit := max(0, o.BacklogBytes)
	if o.BacklogBytes == 0 && st.MaxBytes >= fewestSegments*st.SegmentSize {
		limit = min(st.MaxBytes/2, mostBacklog)
	}
	if limit == 0 {
		return room{stride: st.SegmentSize} // for what a start finds
	}
	return room{limit: limit, stride: max(1, limit/32, min(st.SegmentSize, limit/8)), burst: min(o.MemoryLimit/8, limit/64)}
}

// pace follows the large writes. Times are of the group's clock. It is guarded by Group.mu.
type pace struct {
	bytes, since int64   // counted towards a burst
	until        int64   // the burst lasts
	perByte      float64 // nanoseconds that a byte must take
	next         int64   // when the bytes so far have taken theirs
	stopped      bool    // nothing is deferred any more
}

// arrived counts n bytes of large writes, and returns how long their writer
// shall pause. The caller holds g.mu.
func (g *Group) arrived(n int64) time.Duration {
	p, now, window := &g.pace, g.clock(), int64(g.o.ApplyInterval)
	if now-p.since > window {
		p.bytes, p.since = 0, now
	}
	if p.bytes += n; p.bytes >= g.room.burst {
		p.bytes, p.since, p.until = 0, now, now+window
	}
	p.next = max(p.next, now) + int64(float64(n)*p.perByte)
	return time.Duration(p.next - now)
}

// pause slows a writer. What is too short for a timer adds to the next pause.
func pause(d time.Duration, quit <-chan struct{}) {
	if d < time.Millisecond {
		return
	}
	select {
	case <-time.After(d):
	case <-quit:
	}
}

// The throttle begins at the backlog's limit and would stop writers at two
// fifths above it: that is 70 % of the journal, below what health calls full.
const (
	throttleSpan   = 0.4
	throttleMiddle = 2.0  // nanoseconds a byte half way: 500 MB/s
	throttleMost   = 0.98 // of the way: 10 MB/s
)

// throttle returns the nanoseconds that a byte must take while unapplied writes
// hold that much of the journal. On a hyperbola writers settle at the speed of
// any backing, and do not run into a full journal.
func (r room) throttle(held int64) float64 {
	if r.limit == 0 || held <= r.limit {
		return 0
	}
	way := min(float64(held-r.limit)/(throttleSpan*float64(r.limit)), throttleMost)
	return throttleMiddle * way / (1 - way)
}

// hurry has everything up to the head go to the backings at once. The caller holds g.mu.
func (g *Group) hurry() { g.wanted = g.head }

// StopDeferring lets no backlog grow from now on, so that after a Drain little is left for Close.
func (g *Group) StopDeferring() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.pace.stopped = true
}

// deferring reports whether large writes stay in the journal for now. The caller holds g.mu.
func (g *Group) deferring() bool {
	inBurst := !g.pace.stopped && g.clock() < g.pace.until
	return inBurst && g.applied >= g.wanted && g.backlog.memory < g.o.MemoryLimit/4
}

// regulate sets the throttle, and reports whether a stride is to be destaged now.
func (g *Group) regulate() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.backlog.empty() || g.failed != nil {
		g.pace.perByte = 0
		return false
	}
	held := g.j.Held(g.applied, g.head)
	g.pace.perByte = g.room.throttle(held)
	if g.unsynced >= g.room.stride && g.written > g.applied {
		g.kickSyncer() // room comes back in small steps
		return !g.deferring()
	}
	return !g.deferring() || g.backlogIsDue(held)
}

// backlogIsDue reports whether the backlog is too old, or unapplied writes hold too much of the
// journal. The caller holds g.mu.
func (g *Group) backlogIsDue(held int64) bool {
	return held > g.room.limit || g.clock()-g.backlog.since() > int64(g.o.SyncInterval)
}
