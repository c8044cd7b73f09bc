package target

import (
	"context"
	"fmt"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/ship"
)

// LateDelivery is a relay's offer of writes from an epoch that is over. They can no longer become
// recovery points, but they may be all that is left of a lost host.
type LateDelivery struct {
	Group catalog.Group
	Epoch redoubt.Epoch
	Run   ship.Run
	Start redoubt.LSN // of the run's first write
}

// LateAnswer says where late writes are kept.
type LateAnswer struct {
	Node   redoubt.NodeID
	Stored redoubt.LSN // the last write of the epoch that the site has
	Stream ship.Stream // takes the following ones; nil unless Node is this node
}

// A LateKeeper stores late writes outside the history. The stream that it returns ends with conn.
// Its error wraps redoubt.ErrFenced if it cannot take the writes; the relay then keeps them.
type LateKeeper func(ctx, conn context.Context, d LateDelivery) (LateAnswer, error)

// KeepLateWrites sets who takes late writes. Until then, they are refused.
func (s *Store) KeepLateWrites(keep LateKeeper) { s.lateKeeper.Store(&keep) }

// isLate reports whether a delivery has writes of the group's host from an earlier epoch, whose
// history the site still has.
func (c *handshake) isLate() bool {
	g, h := &c.g, &c.h
	if h.UUID != g.UUID || h.Source != g.Source || h.Epoch >= g.Epoch {
		return false
	}
	stored, known := c.catalog.Head(g.ID, h.Epoch)
	continuedAt, _ := g.Lineage.PartsFrom(h.Epoch)
	erased := c.catalog.Standing(g.ID).Erased > h.Epoch
	return known && !erased && continuedAt <= stored
}

// deliverLate is deliver for late writes.
func (c *handshake) deliverLate(ctx, conn context.Context, keep LateKeeper) (w ship.Welcome, _ ship.Stream, err error) {
	g, h := c.g, &c.h
	r, err := runsTable.Value(c.catalog, string(g.ID))
	if err != nil {
		return w, nil, c.later(err.Error())
	}
	if r.UUID == g.UUID && r.Epoch == h.Epoch && h.Run < r.Lowest {
		return w, nil, c.fail(fmt.Errorf("epoch %d is over, and the host had replaced the relay's stream %d with stream %d: %w", h.Epoch, h.Run, r.Lowest, redoubt.ErrFenced), "")
	}
	a, err := keep(ctx, conn, LateDelivery{Group: g, Epoch: h.Epoch, Run: h.Run, Start: h.Tail})
	if err != nil {
		return w, nil, c.fail(err, redoubt.Hint(err))
	}
	if a.Stream == nil {
		g.Owner = a.Node
		w, err = c.redirect(&g)
		return w, nil, err
	}
	return ship.Welcome{Epoch: h.Epoch, Lineage: g.Lineage, Writer: catalog.SourceWriter(h.Source), Disks: g.Disks,
		Committed: redoubt.Position{Epoch: h.Epoch, LSN: a.Stored}}, a.Stream, nil
}
