package source

import (
	"context"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/journal"
)

// coalesce gives up points for a link that is behind, if the group allows it, until ctx is done:
// in the gap each block is shipped once, however often it was written.
func (c *overflow) coalesce(ctx context.Context, wg *sync.WaitGroup) {
	whileSet(ctx, wg, c.core, func(s *settings) time.Duration { return s.Link.CoalesceAfter }, func(ctx context.Context, after time.Duration) {
		for before := c.shipped(); ctx.Err() == nil; {
			_ = uptime.Sleep(ctx, min(after/4, time.Minute))
			acked := c.shipped()
			if acked > before && ctx.Err() == nil && c.behind(after) { // a link that carries nothing would gain nothing
				if err := c.leaveOut(); err != nil {
					c.complain("cannot reduce the replication lag by sending only the newest version of each block", "err", err, "hint", redoubt.Hint(err))
				}
			}
			before = acked
		}
	})
}

// behind reports whether nothing but writes keeps the secondary more than lag behind.
func (c *overflow) behind(lag time.Duration) bool {
	_, _, copied := c.copy.Progress()
	if !copied || c.contact.limit.lifted() || len(c.authority.identity().Joining) > 0 {
		return false
	}
	_, gap := c.custody.Gap()
	st := c.contact.stream()
	recordsComplete := !gap || c.custody.Entrusted(st.Acked.LSN).UpTo != 0
	return st.Connected && st.LagTime > lag && recordsComplete
}

// leaveOut begins the gap if that saves at least half.
func (c *overflow) leaveOut() error {
	cur := c.secondary()
	if cur == nil {
		return nil
	}
	written := c.backlog(cur)
	owed, err := c.journal.Owed(cur.Acked())
	if err != nil {
		return err
	}
	var changed uint64
	for _, extents := range owed {
		for _, e := range extents {
			changed += max(e.Len, journal.DirtyBlock)
		}
	}
	if changed == 0 || changed > written/2 {
		return nil
	}
	c.log.Warn("replication lag exceeds link.coalesce_after: sending only the newest version of each block, which leaves a gap in the recovery points", "after", cur.Acked(), "written_bytes", written, "changed_bytes", changed)
	return c.custody.Abandon(cur)
}

// backlog estimates the bytes that the secondary lacks, by the oldest of them that the journal has.
func (c *overflow) backlog(cur *journal.Cursor) (bytes uint64) {
	const sample = 4 << 20
	acked := cur.Acked()
	ws, _ := cur.Read(max(acked+1, c.journal.Tail()), sample) // trimmed meanwhile: the next look will do
	for i := range ws {
		bytes += uint64(len(ws[i].Data))
	}
	return bytes / uint64(max(1, len(ws))) * uint64(c.journal.Head().LSN-acked)
}
