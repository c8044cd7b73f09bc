package target

import (
	"context"

	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/site/document"
	"github.com/redoubt-dr/redoubt/ship"
)

// recordReceipt records which writes a host that returns after a failover has lost.
func (s *sink) recordReceipt(ctx context.Context, g *catalog.Group, l *ship.LossSummary) error {
	r := catalog.Receipt{Epoch: l.Head.Epoch, Writes: l.Writes, Bytes: l.Bytes, FirstTime: l.FirstTime, LastTime: l.LastTime}
	if l.Head.LSN > l.Fork.LSN && l.Writes > 0 {
		r.First, r.Last = l.Fork.LSN+1, l.Head.LSN
	}
	if r.Epoch >= g.Epoch {
		return nil // of a writer that has come back meanwhile
	}
	if at, ok := g.Lineage.PartsFrom(r.Epoch); !ok || l.Fork.LSN != min(at, l.Head.LSN) {
		return nil // made for another recovery point than the present one
	}
	r, err := s.withKnownLoss(ctx, g, l, r)
	if err != nil {
		return err
	}
	old := g.Receipt
	sameRange := old != nil && old.Epoch == r.Epoch && old.First == r.First && old.Last == r.Last
	if sameRange && old.Writes == r.Writes {
		return nil // already recorded
	}
	r.Time = s.now().UnixNano()
	return s.propose(ctx, catalog.RecordReceipt{Group: g.ID, Receipt: r})
}

// knownLossTable has the receipts that a host's report fell short of. A failback clears the group's
// own receipt, and the host then reports again.
var knownLossTable = document.Versioned[knownLoss]("known-loss")

type knownLoss struct {
	UUID    string          `json:"uuid"`
	Receipt catalog.Receipt `json:"receipt"`
}

// withKnownLoss returns r, or a larger receipt if this site has heard of later writes than the host
// now reports in l. Such a host was restored from a backup.
func (s *sink) withKnownLoss(ctx context.Context, g *catalog.Group, l *ship.LossSummary, r catalog.Receipt) (catalog.Receipt, error) {
	larger := func(o *catalog.Receipt) bool {
		return o != nil && o.Epoch == r.Epoch && o.First == l.Fork.LSN+1 && o.Last > l.Head.LSN
	}
	known, err := knownLossTable.Value(s.catalog, string(g.ID))
	// KnownHead is that of a node if the failover replaced a later production than the host's.
	replacedHost := g.Written(s.catalog.ReplacedHead(g)).Epoch <= r.Epoch
	switch fork, _ := g.Lineage.Find(s.firstEpoch(*g)); {
	case err != nil, known.UUID == g.UUID && larger(&known.Receipt):
		return known.Receipt, err
	case larger(g.Receipt):
		r = *g.Receipt
	case replacedHost && fork.Parent <= r.Epoch && g.KnownHead > l.Head.LSN:
		r.First, r.Last, r.LastTime = l.Fork.LSN+1, g.KnownHead, g.KnownHeadTime
		r.Writes += uint64(g.KnownHead - l.Head.LSN)
	default:
		return r, nil
	}
	return r, s.node.Amend(ctx, func(c *catalog.Catalog) ([]catalog.Document, error) {
		docs, err := knownLossTable.Put(c, string(g.ID), &knownLoss{g.UUID, r})
		return append(docs, knownLossTable.Orphans(c)...), err
	})
}
