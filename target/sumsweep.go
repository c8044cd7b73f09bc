package target

import (
	"context"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/compare"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
)

// A group's owner keeps the stored checksums of its newest content current, so that a resynchronisation
// hardly reads data on the nodes. A sweep looks up all chunks in the index, and hashes the blocks
// whose checksums are missing or belong to other writes.
//
// Hashing each delta as it arrives would slow replication down, and hash rewritten blocks again and
// again. A sweep instead waits until a part of the data has changed, so its lookups cost in proportion
// to the writes, apart from one sweep a day and one at each start. This file only decides when to hash. digest.Memo decides which checksums may be used.

const (
	// A sweep is due when 1/sweepPart of the data has changed, and after sweepAge in any case.
	sweepPart = 100
	sweepAge  = 24 * time.Hour
	// A burst of writes postpones a sweep by at most burstChecks checks.
	burstChecks = 10
	// sweepStep is how many chunks of data one step covers. A step keeps its position from being pruned.
	sweepStep = 256
	// sweepRest is how many times as long as a step took the node rests after it.
	sweepRest = 3
	// A sweep skips chunks that it cannot read. After sweepFailures steps in a row, it ends and is repeated after sweepRetry.
	sweepFailures = 16
	sweepRetry    = time.Hour
)

// sumSweeper runs the sweeps of the groups that this node owns. They take turns, one step each.
type sumSweeper struct {
	comparer *comparer
	groups   map[redoubt.GroupID]*sweepState // only the loop uses it

	mu      sync.Mutex
	changed map[redoubt.GroupID]uint64 // bytes since the last check
}

// sweepState is kept in memory only, so a new or restarted owner begins with a sweep.
type sweepState struct {
	uuid      string
	began     time.Time // of the last sweep
	data      uint64    // bytes that it has found so far
	outdated  uint64    // bytes that have changed since it began
	postponed int

	running  bool
	next     compare.Place
	failures int // in a row
}

func newSumSweeper(c *comparer) *sumSweeper {
	return &sumSweeper{comparer: c, changed: map[redoubt.GroupID]uint64{}}
}

// outdate notes that the checksums of so many bytes no longer hold, because the bytes were written,
// or moved from segments into packs.
func (s *sumSweeper) outdate(id redoubt.GroupID, bytes uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.changed[id] += bytes
}

// loop checks at an interval which sweeps are due, and runs them until ctx is done.
func (s *sumSweeper) loop(ctx context.Context, every time.Duration) {
	for next := time.Now().Add(every); ctx.Err() == nil; {
		if now := time.Now(); !now.Before(next) {
			s.check(now)
			next = now.Add(every)
		}
		if !s.stepAll(ctx) {
			_ = uptime.Sleep(ctx, time.Until(next))
		}
	}
}

// check starts the sweeps that are due, and forgets the groups whose hosts will not compare with this node.
func (s *sumSweeper) check(now time.Time) {
	s.mu.Lock()
	changed := s.changed
	s.changed = map[redoubt.GroupID]uint64{}
	s.mu.Unlock()
	groups := map[redoubt.GroupID]*sweepState{}
	for _, g := range s.comparer.catalog.Groups() {
		if g.Owner != s.comparer.self || g.Writer != catalog.SourceWriter(g.Source) || g.State == catalog.StateUnprotected {
			continue
		}
		st := s.groups[g.ID]
		if st == nil || st.uuid != g.UUID {
			st = &sweepState{uuid: g.UUID}
		}
		st.check(now, changed[g.ID])
		groups[g.ID] = st
	}
	s.groups = groups
}

// check takes the bytes that have changed since the last check, and starts a sweep if one is due.
func (st *sweepState) check(now time.Time, changed uint64) {
	st.outdated += changed
	limit := max(1, st.data/sweepPart)
	if due := st.outdated >= limit || now.Sub(st.began) >= sweepAge; st.running || !due {
		return
	}
	if changed >= limit && st.postponed < burstChecks {
		st.postponed++
		return
	}
	*st = sweepState{uuid: st.uuid, began: now, running: true}
}

// stepAll takes one step of each running sweep, and reports whether any is still running.
func (s *sumSweeper) stepAll(ctx context.Context) (more bool) {
	for id, st := range s.groups {
		if !st.running {
			continue
		}
		began := time.Now()
		if err := s.step(ctx, id, st); err == nil {
			st.failures = 0
		} else if st.failures++; st.failures == sweepFailures || !st.running {
			st.running, st.began = false, time.Now().Add(sweepRetry-sweepAge)
			if ctx.Err() == nil { // Health reports the cause.
				s.comparer.logger.Info("cannot update the stored checksums; will retry", "group", id, "err", err)
			}
		}
		if uptime.Sleep(ctx, sweepRest*time.Since(began)) != nil {
			return false
		}
		more = more || st.running
	}
	return more
}

func (s *sumSweeper) step(ctx context.Context, id redoubt.GroupID, st *sweepState) error {
	c := s.comparer
	st.running = false
	g, err := c.group(id)
	if err != nil {
		return err
	}
	v, err := c.points.openPoint(ctx, id, g.Committed, c.history.CheckStored)
	if err != nil {
		return err
	}
	defer v.Close()
	step, err := compare.StoreSums(ctx, c.storedImage(id, pacedImage{v, c.pace}), st.next, sweepStep)
	st.running, st.next, st.data = !step.Done, step.Next, st.data+step.Data
	return err
}
