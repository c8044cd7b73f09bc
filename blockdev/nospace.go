package blockdev

import (
	"fmt"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

// A backing whose file system is full returns vfs.NeedsSpace. The applier or syncer then repeats that
// one call until it succeeds, so to the rest of the group it looks like a slow disk: the data stays
// in its layer, where reads find it, and the applied LSN does not pass it. Clients can write until
// the memory or the journal is full. Nobody else waits without a limit: a write waits for FullWait,
// and Drain for one more attempt.

// spaceRetry is the time between two attempts to write to a full file system.
const spaceRetry = 250 * time.Millisecond

// spaceWait describes the calls that are waiting for free space. It is guarded by Group.mu.
type spaceWait struct {
	allowed  bool   // false while the group is being opened, which nothing could interrupt
	calls    int    // that are waiting now
	failures uint64 // counts the failed attempts
	err      error  // of the last attempt; nil if no call is waiting
}

// NoSpace returns an error while the group is waiting for free space in a backing's file system.
func (g *Group) NoSpace() error {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.space.err
}

// retryWhileFull repeats call until its result is not vfs.NeedsSpace, or the group fails or is closed.
func (g *Group) retryWhileFull(call func() error) error {
	err := call()
	if !vfs.CanRetry(err) {
		return err
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	s := &g.space
	if !s.allowed {
		return err
	}
	if s.calls++; s.calls == 1 {
		g.log.Warn("the file system is full; writes stay in the journal until there is free space", "err", err)
	}
	for stopped := false; vfs.CanRetry(err) && g.failed == nil && !stopped; {
		s.failures++
		s.err = &redoubt.Error{Op: "apply journal to disks", Err: fmt.Errorf("%w: %w", err, redoubt.ErrUnavailable),
			Hint: "free up space on that file system; no data is lost, and no restart is needed. Until then, new writes succeed only while they fit into memory and the journal"}
		g.wake()
		g.mu.Unlock()
		select {
		case <-g.stop:
			stopped = true
		case <-time.After(spaceRetry):
			err = call()
		}
		g.mu.Lock()
	}
	if s.calls--; s.calls == 0 {
		s.err = nil
		if err == nil {
			g.log.Info("the file system has free space again")
		}
	}
	return err
}
