package thin

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
)

// A full node stores packs in the reserve of its shard log, which is enough for one job. This file
// sees to it that each job gives the reserve back. See "Full nodes" in DESIGN.md.

// collectTimeout is how long a job waits for a full node to free the inputs of earlier jobs.
const collectTimeout = 5 * time.Minute

// fullNodes returns the active nodes that have only their reserve left.
func (th *Thinner) fullNodes() (full []redoubt.NodeID) {
	for _, n := range th.o.Catalog.Nodes() {
		if n.State == catalog.NodeActive && th.o.Peers.Full(n.ID) {
			full = append(full, n.ID)
		}
	}
	return full
}

// usesReserve reports whether some of the group's packs have to be stored on full nodes.
func (c *compactor) usesReserve() bool {
	k, m := c.th.o.Catalog.Code(c.g.K, c.g.M)
	withRoom := 0
	for _, n := range c.th.o.Catalog.Nodes() {
		if n.State == catalog.NodeActive && c.th.o.Peers.Up(n.ID) && !slices.Contains(c.full, n.ID) {
			withRoom++
		}
	}
	return len(c.full) > 0 && withRoom < k+m
}

// returnsReserve reports whether the full nodes get back about as much as they store for a job. They
// do not if they were already full when its inputs were written, and so lack their shards.
func (c *compactor) returnsReserve(inputs []*input, weight uint64) bool {
	freed := uint64(0)
	for _, in := range inputs {
		if !slices.ContainsFunc(c.full, func(n redoubt.NodeID) bool { return lacksShard(&in.segment, n) }) {
			freed += in.weight()
		}
	}
	return weight <= freed+freed/16 // Cutting a write adds to its weight.
}

func lacksShard(sg *catalog.Segment, n redoubt.NodeID) bool {
	i := slices.Index(sg.Nodes, n)
	return i >= 0 && sg.Stored&(1<<i) == 0
}

// awaitReserve has the full nodes free what earlier jobs have replaced or given up. If one cannot,
// the job may still fit.
func (c *compactor) awaitReserve(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, collectTimeout)
	defer cancel()
	var calls sync.WaitGroup
	for _, n := range c.full {
		calls.Go(func() {
			if n == c.th.o.Self {
				_, _ = c.th.serveCollect(ctx, nil)
			} else {
				_, _ = c.th.o.Peers.Call(ctx, n, methodCollect, nil)
			}
		})
	}
	calls.Wait()
}

// serveCollect returns no error, which would make this node seem unreachable. The collector's own
// next round reports it.
func (th *Thinner) serveCollect(ctx context.Context, _ []byte) ([]byte, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(th.ctx, cancel)()
	if th.o.Collect != nil {
		_ = th.o.Collect(ctx)
	}
	return nil, nil
}
