package export

import "github.com/redoubt-dr/redoubt/journal"

// journalLimit returns the most bytes that the production's journal may take now.
//
// Without a quorum nothing is stored as recovery points, so disks that keep working need a longer
// journal. It keeps its higher limit until it has drained, or their writes would fail when the quorum returns.
func (p *production) journalLimit() int64 {
	usual, stats := p.journalMax, p.journal.Stats()
	extended := max(stats.MaxBytes, stats.UsedBytes) > usual
	if 2*stats.UsedBytes <= usual || !extended && (p.mirror.on.Load() || !p.node.o.Node.Quorum().Lost) {
		return usual
	}
	free, _, err := p.node.o.space(p.dir)
	if err != nil {
		return stats.MaxBytes
	}
	return extendedLimit(usual, stats, int64(free)/int64(p.neighbours()))
}

// extendedLimit lets a journal double, as long as it leaves as much of its share of the free space as
// it takes itself. Its writes will need that space as shards.
func extendedLimit(usual int64, stats journal.Stats, free int64) int64 {
	files := int64(stats.Files) * stats.SegmentSize
	return max(usual, min(2*stats.UsedBytes, (files+free)/2))
}
