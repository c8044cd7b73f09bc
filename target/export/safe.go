package export

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
)

// A write is safe when the history can supply it without the serving node (catalog.SafeHead). Until
// then, the standby's log keeps it if it was flushed, the serving node's journal keeps it for the next
// standby, and pruning keeps the recovery points from the last safe one on.
//
// While a node is down, writes may not become safe for days, and production must not stop for that.
// So at a limit the serving node records in Serving.Released that it gives up keeping them. Health
// warns from then until they are safe after all.

const (
	// safeCursor keeps the writes in the journal that a new standby would need.
	safeCursor = "safe"
	// unsafeMax is how many bytes of writes are kept although the history has them.
	unsafeMax = 256 << 20
	// releaseDelay is how long production waits for a standby while writes are not safe.
	releaseDelay = 15 * time.Second
)

// safeAfter returns the last LSN up to which all writes after lsn are safe.
func (m *mirror) safeAfter(lsn redoubt.LSN) redoubt.LSN {
	c := m.o.Node.Catalog()
	safe := c.SafeHead(m.in.Group, redoubt.Position{Epoch: m.in.Epoch, LSN: lsn}, m.o.ID)
	if g, _ := c.Group(m.in.Group); g.Epoch != m.in.Epoch {
		return lsn // The next epoch does not include what was repaired after it began.
	}
	return safe
}

// safe returns the last LSN up to which all writes are safe.
func (m *mirror) safe() redoubt.LSN { return m.safeMark.raise(m.safeAfter(m.safeMark.get())) }

// settled returns the last LSN up to which all writes are safe or released. No standby needs those.
func (m *mirror) settled() redoubt.LSN { return m.settledMark.raise(m.safeAfter(m.settledMark.get())) }

// keepUnsafe keeps the writes that are not safe yet, within their limit, until ctx is done.
func (m *mirror) keepUnsafe(ctx context.Context) {
	lastUnneeded := time.Now() // when a release was last found unnecessary
	for range uptime.Aligned(ctx, renewEvery) {
		g, s, _, err := m.serving(m.in.Group, m.in.Epoch)
		if err != nil {
			continue
		}
		m.settledMark.raise(s.Released)
		err = m.holdJournal(ctx)
		needed, delay := m.needsRelease(g, s)
		switch {
		case needed && (s.Released > 0 || time.Since(lastUnneeded) > delay):
			m.complaints.Warn(m.o.Logger, m.o.Now(), "release "+string(g.ID), "no standby keeps some flushed writes, so they depend on this node until their missing shards are rebuilt", "group", string(g.ID), "up_to", g.Committed.String())
			err = errors.Join(err, m.amendServing(ctx, g.ID, m.in.Epoch, func(s *Serving) { s.Released = g.Committed.LSN }))
		case s.Released > 0 && m.safe() >= s.Released:
			err = errors.Join(err, m.amendServing(ctx, g.ID, m.in.Epoch, func(s *Serving) { s.Released = 0 }))
		case !needed:
			lastUnneeded = time.Now()
		}
		if err != nil && ctx.Err() == nil && !errors.Is(err, redoubt.ErrFenced) {
			m.complaints.Warn(m.o.Logger, m.o.Now(), "unsafe", "cannot update which writes are kept for a standby; retrying", "group", string(g.ID), "err", err)
		}
	}
}

// holdJournal moves safeCursor, and lets the site see whether the journal's disk responds.
func (m *mirror) holdJournal(ctx context.Context) error {
	j := m.in.journal
	if !m.on.Load() {
		if _, held := j.Cursors()[safeCursor]; held {
			return j.RemoveCursor(safeCursor)
		}
		return nil
	}
	defer m.o.Node.WatchStorage()()
	cursor, err := j.Cursor(safeCursor, j.Tail()-1)
	if err == nil && cursor.Acked() < m.settled() {
		err = cursor.Ack(m.settled())
	}
	return errors.Join(err, j.Sync(ctx, j.Head().LSN))
}

// needsRelease reports whether production cannot continue while the unsafe writes are kept. The first
// release waits for delay, in which a move or a new standby may make it unnecessary.
func (m *mirror) needsRelease(g catalog.Group, s Serving) (needed bool, delay time.Duration) {
	j := m.in.journal
	tail, settled := j.Tail(), m.settled()
	limit := min(unsafeMax, j.Stats().MaxBytes/4)
	switch {
	case !m.on.Load() || settled >= g.Committed.LSN:
		return false, 0
	case tail > settled+1: // They were deleted before the policy asked for a standby.
		return true, 0
	case j.Held(settled, g.Committed.LSN) < limit:
		return s.Standby == "", releaseDelay
	case m.o.Node.WorseConnected(m.o.ID, s.Standby):
		return true, fullTime
	}
	return true, takeoverAfter // By then, a lost link is known.
}

// takeoverFloor returns the earliest LSN of the current epoch from which a takeover may have to continue.
func (nd *node) takeoverFloor(g catalog.Group) (lsn redoubt.LSN, ok bool) {
	if !atSecondary(g) || !nd.FlushesOnSite(g) {
		return 0, false
	}
	c := nd.o.Node.Catalog()
	return c.SafeHead(g.ID, redoubt.Position{Epoch: g.Epoch, LSN: max(g.Base().LSN, ServingOf(c, g).Released)}, exporter(g)), true
}

// allSafe reports whether all segments that lead to p can be read without the serving node.
func (nd *node) allSafe(g catalog.Group, p redoubt.Position) bool {
	c := nd.o.Node.Catalog()
	return c.Redundancy(g.ID).Lost == 0 && !slices.ContainsFunc(g.Lineage.Path(p), func(st redoubt.Stretch) bool {
		return c.SafeHead(g.ID, redoubt.Position{Epoch: st.Epoch, LSN: st.From}, exporter(g)) < st.To
	})
}
