package operation

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
)

// countedBarriers is a node that counts its barriers.
type countedBarriers struct {
	node
	count *atomic.Int64
}

func (n countedBarriers) Barrier(ctx context.Context) error {
	n.count.Add(1)
	return n.node.Barrier(ctx)
}

func TestIdleFollowerWritesNoBarriers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newIdleBed(t)
		n := countedBarriers{node{b.local, b, "n1"}, &atomic.Int64{}}
		ctx, cancel := context.WithCancel(t.Context())
		d := Open(ctx, Options{ID: n.id, Cluster: n, Kind: Kind{Gone: gone, Majority: true,
			Is:   func(*catalog.OperationRecord) bool { return true },
			Work: func(o *catalog.OperationRecord, _ redoubt.NodeID) Work { return &work{n.node, o.Term} }}})
		defer d.Wait()
		defer cancel()
		time.Sleep(10*gone + gone/16) // between two rounds of keepContact
		if got := n.count.Load(); got != 0 {
			t.Errorf("%d barriers without an operation", got)
		}
		d.Hold("p/1")
		b.begin()
		synctest.Wait()
		if r := b.run(); r.State != catalog.RunDone {
			t.Errorf("a run that began after an idle time is %s", r.State)
		}
	})
}
