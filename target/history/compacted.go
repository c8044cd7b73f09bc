package history

import (
	"context"
	"errors"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/ship"
	"github.com/redoubt-dr/redoubt/target/shards"
)

// CompactedWrites calls fn for the compacted writes of a stretch that its last position may still
// see, in no order and perhaps more than once. The entries have no times. To miss nothing that is
// compacted meanwhile, call it after reading the stretch's segments.
func (h *History) CompactedWrites(ctx context.Context, g *catalog.Group, st redoubt.Stretch, fn func(*ship.Entry)) error {
	if _, last := h.o.Catalog.Compacted(g.ID, st.Epoch); last <= st.From {
		return nil
	}
	// A pack that is replaced meanwhile has successors with higher ordinals, which the next round reads.
	for from, again := uint64(0), true; again; {
		next := h.o.Catalog.SegmentCount(g.ID, g.PackEpoch())
		all := h.o.Catalog.AllPacks(g.ID)
		now, err := h.Group(g.ID) // It knows the lines of these packs.
		if err != nil {
			return err
		}
		again = false
		for _, packs := range all {
			for i := range packs {
				p := &packs[i]
				shared := now.Lineage.Shared(redoubt.Position{Epoch: st.Epoch, LSN: st.To}, p.Line)
				if p.Ordinal < from || min(p.Last, shared) <= st.From || !p.SeenAt(shared) {
					continue
				}
				head, err := h.o.Shards.PackHead(ctx, g, p.Ordinal)
				if errors.Is(err, shards.ErrReplaced) {
					again = true
					continue
				} else if err != nil {
					return err
				}
				for j := range head.Entries {
					if e := &head.Entries[j]; e.LSN > st.From && e.SeenAt(shared) {
						fn(e)
					}
				}
			}
		}
		from = next
	}
	return nil
}
