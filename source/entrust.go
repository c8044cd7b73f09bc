package source

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/journal"
)

// depositWait is how long a full journal waits for a relay that takes deltas, before it leaves a gap.
const depositWait = 5 * time.Second

// sparing returns how much of the records up to upTo is given up now: those that a relay holds, if that
// makes room, and none (0) for a while if it is about to hold more.
func (c *overflow) sparing(cur *journal.Cursor, upTo redoubt.LSN) redoubt.LSN {
	since, reach := c.sparedAt, c.custody.Reach()
	c.sparedAt = time.Time{}
	switch {
	case upTo <= reach.One:
		return upTo
	case c.frees(cur, reach.One):
		return reach.One
	case since.IsZero():
		since = time.Now()
	}
	if _, gap := c.custody.Gap(); gap || !reach.Rising || time.Since(since) > depositWait {
		return upTo
	}
	c.sparedAt = since
	return 0
}

// frees reports whether giving up the records up to upTo lets a segment go.
func (c *overflow) frees(cur *journal.Cursor, upTo redoubt.LSN) bool {
	return c.journal.Held(max(cur.Acked(), c.journal.GivenUp()), upTo) > 0
}

// entrust lets the journal go of each segment that enough relays hold, if they are trusted so, until ctx is done.
func (c *overflow) entrust(ctx context.Context, wg *sync.WaitGroup) {
	whileSet(ctx, wg, c.core, func(s *settings) bool { return s.Relay.Safe && c.host.Relays != nil }, func(ctx context.Context, _ bool) {
		for ; ctx.Err() == nil; _ = uptime.Sleep(ctx, trackEvery) {
			if appended := c.journal.NextAppend(); c.shipped() >= c.journal.Head().LSN {
				select {
				case <-appended:
				case <-ctx.Done():
				}
				continue
			}
			cur, upTo := c.secondary(), min(c.custody.Reach().All, c.journal.Oldest(c.journal.Stats().UsedBytes))
			for name, at := range c.journal.Cursors() {
				if name != cursorName && name != keepName { // such as that of a comparison
					upTo = min(upTo, at)
				}
			}
			if cur == nil || !c.frees(cur, upTo) {
				continue
			}
			if err := c.custody.Entrust(cur, upTo); err != nil && !errors.Is(err, redoubt.ErrClosed) {
				c.complain("cannot free journal space for writes that the relays already hold", "err", err, "hint", redoubt.Hint(err))
			}
		}
	})
}
