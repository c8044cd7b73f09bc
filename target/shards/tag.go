package shards

import (
	"encoding/binary"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/target/index"
)

// Tags returns the index.Options.Tag for a catalog. A tag covers a segment's LSNs and times, which
// thinning leaves as they are.
func Tags(c *catalog.Catalog) func(index.Series, uint64) uint32 {
	return func(s index.Series, ordinal uint64) uint32 {
		found := c.Segments(s.Group, s.Epoch, ordinal, 1)
		if g, _ := c.Group(s.Group); g.UUID != s.UUID || len(found) == 0 || found[0].Gone() {
			return 0
		}
		var b []byte
		for _, v := range []uint64{uint64(found[0].First), uint64(found[0].Last), uint64(found[0].FirstTime), uint64(found[0].LastTime)} {
			b = binary.LittleEndian.AppendUint64(b, v)
		}
		return redoubt.Checksum(b)
	}
}

// Compacted returns the index.Options.Compacted for a catalog.
func Compacted(c *catalog.Catalog) func(index.Series) uint64 {
	return func(s index.Series) uint64 {
		segments, _ := c.Compacted(s.Group, s.Epoch)
		return segments
	}
}
