package source

// A server's journal is small and its cuts are frequent, so on a slow link it would fill with outdated
// versions of the same blocks. While its last point is unsent, a server therefore takes no ordinary cut,
// and further changes merge in its tracker. Bookmarks and planned failovers do not wait. Without a link
// nothing is postponed, so the journal keeps points while it has room.

import (
	"context"
	"time"

	"github.com/redoubt-dr/redoubt/internal/base/uptime"
)

// mergePoll is how often a postponed cut checks whether the last point has been sent.
const mergePoll = 250 * time.Millisecond

// unstoredPoint returns the last recovery point, unless the secondary site has stored it.
func (c *capturer) unstoredPoint() (p cutPoint, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.dropStoredLocked(); len(c.unstored) == 0 {
		return p, false
	}
	return c.unstored[len(c.unstored)-1], true
}

// isSent reports whether the secondary site or a relay has p, or no longer needs it.
func (c *capturer) isSent(p cutPoint) bool {
	way := c.contact.stream().Way
	return p.at.Epoch != c.journal.Epoch() || p.at.LSN <= c.shipped() || way != nil && p.at.LSN <= way.Held
}

// mustAwait reports whether a server's next cut waits for p to be sent.
func (c *capturer) mustAwait(p cutPoint) bool {
	return c.cfg.Server && !c.isSent(p) && c.contact.stream().Connected
}

// mustMerge reports whether the next ordinary cut is postponed.
func (c *capturer) mustMerge() bool {
	p, ok := c.unstoredPoint()
	return ok && c.mustAwait(p)
}

// awaitLastPoint keeps the cuts of a verification from queuing. Without a link it returns, so that the
// verification can report that.
func (c *capturer) awaitLastPoint(ctx context.Context) {
	p, ok := c.unstoredPoint()
	for ok && c.mustAwait(p) && uptime.Sleep(ctx, mergePoll) == nil {
	}
}
