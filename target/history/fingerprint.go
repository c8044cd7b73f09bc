package history

import (
	"context"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/ship"
	"github.com/redoubt-dr/redoubt/target/shards"
)

const (
	// fingerprintSegments bounds how many segments are searched for one that has an entry.
	fingerprintSegments = 16
	// fingerprintTimeout bounds that search: a sender is waiting for its Welcome.
	fingerprintTimeout = 2 * time.Second
)

// LastFingerprint returns the fingerprint of the last record that is stored at or before p. It
// returns the zero value if none is found, as after retention has removed the segments.
func (h *History) LastFingerprint(ctx context.Context, g *catalog.Group, p redoubt.Position) (ship.Fingerprint, error) {
	ctx, cancel := context.WithTimeout(ctx, fingerprintTimeout)
	defer cancel()
	left := fingerprintSegments
	for _, st := range g.Lineage.Path(p) {
		for lsn := st.To; lsn > st.From && left > 0; left-- {
			sg, ok := h.o.Catalog.FindSegment(g.ID, st.Epoch, lsn)
			if !ok {
				return ship.Fingerprint{}, nil
			}
			_, d, err := h.o.Shards.SegmentHead(ctx, shards.SeriesOf(g, st.Epoch), sg.Ordinal)
			if err != nil {
				return ship.Fingerprint{}, err
			}
			if d == nil {
				if ws := h.o.Catalog.LastCompactedWrites(g.ID, st); len(ws) > 0 {
					return ship.Fingerprint(ws[len(ws)-1]), nil
				}
				return ship.Fingerprint{}, nil
			}
			if f := d.LastFingerprint(lsn); f.LSN != 0 {
				return f, nil
			}
			lsn = sg.First - 1
		}
	}
	return ship.Fingerprint{}, nil
}
