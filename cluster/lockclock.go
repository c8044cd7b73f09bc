package cluster

import (
	"context"
	"time"

	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
)

// lockClockDuty does this node's share of advancing the lock clock (see catalog.TickLockClock).
// It measures with timers only, which no change of the wall clock affects.
func (n *Node) lockClockDuty() {
	for n.ctx.Err() == nil {
		changed := n.catalog.Changed()
		from, interval := n.catalog.LockClock()
		if interval == 0 {
			select {
			case <-changed:
				_ = uptime.Sleep(n.ctx, uptime.UntilTick(time.Second)) // do not wake up for every commit
			case <-n.ctx.Done():
			}
			continue
		}
		if uptime.Sleep(n.ctx, interval) == nil {
			n.tickLockClock(catalog.TickLockClock{Node: n.o.ID, From: from, Waited: interval})
		}
	}
}

// tickLockClock proposes the tick unless the clock has advanced without it. It then waits for the
// clock to advance, so that the next interval starts without delay.
func (n *Node) tickLockClock(tick catalog.TickLockClock) {
	ctx, cancel := context.WithTimeout(n.ctx, max(tick.Waited, n.o.Timeouts.Attempt))
	defer cancel()
	for proposed := false; ctx.Err() == nil; proposed = true {
		changed := n.catalog.Changed()
		if now, interval := n.catalog.LockClock(); now != tick.From || interval == 0 {
			return
		}
		if !proposed {
			if _, err := n.Propose(ctx, tick); err != nil {
				return // a tick that is lost only prolongs the locks
			}
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}
