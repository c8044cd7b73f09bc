package thin

import (
	"cmp"
	"slices"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/ship"
	"github.com/redoubt-dr/redoubt/target/index"
	"github.com/redoubt-dr/redoubt/target/shards"
)

// A segment that has lost its head may have written anywhere, unless an index run remembers its writes.
// The run answers only for the points after it, and compaction deletes it, so a job must record both.

// recall gives a segment without a head the entries that the index remembers, if the job takes all of
// its run. to is the ordinal after the job's last segment.
func (c *compactor) recall(in *input, to uint64) error {
	sg, size := &in.segment, c.th.o.Index.SmallestRun()
	end := sg.Ordinal - sg.Ordinal%size + size
	remains, err := c.th.o.Index.Remembered(shards.SeriesOf(c.g, sg.Epoch), sg.Ordinal)
	last := c.th.o.Catalog.Segments(c.g.ID, sg.Epoch, end-1, 1)
	if err != nil || !remains.Known || end > to || len(last) == 0 {
		return err
	}
	in.knownFrom = last[0].Last
	for _, w := range remains.Writes {
		entry := ship.Entry{LSN: sg.Last, Kind: redoubt.KindWrite, Disk: w.Disk, Extent: w.Extent}
		if w.Kind == index.Zero { // The run does not say which of its segments wrote them.
			entry.LSN, entry.Kind, entry.Block = in.knownFrom, redoubt.KindZero, ship.NoBlock
		} else if w.Extent.Len == uint64(w.Ref.Len) {
			entry.CRC = w.Ref.CRC
		}
		in.head.Entries = append(in.head.Entries, entry)
	}
	return nil
}

// splitsRun reports whether a job that ends before an ordinal would take only part of an index run
// that may be the last record of a segment's writes.
func (c *compactor) splitsRun(e redoubt.Epoch, ordinal uint64) bool {
	size := c.th.o.Index.SmallestRun()
	return ordinal%size != 0 && slices.ContainsFunc(c.th.o.Catalog.Segments(c.g.ID, e, ordinal-ordinal%size, int(size)),
		func(sg catalog.Segment) bool { return sg.Lost() && sg.Stored == 0 })
}

// coverUnknown adds a lost pack without a head for each whole disk, for the points that may show unknown
// writes of the job's segments.
func (c *compactor) coverUnknown(cmd *catalog.Compact, next uint64, inputs []*input) error {
	inputs = slices.DeleteFunc(slices.Clone(inputs), func(in *input) bool { return !in.headless })
	if len(inputs) == 0 {
		return nil
	}
	first, last := &inputs[0].segment, &inputs[len(inputs)-1].segment
	p := catalog.Pack{Line: first.Epoch, First: first.First, Last: last.Last, HasData: true}
	byKnownFrom := func(a, b *input) int { return cmp.Compare(a.knownFrom, b.knownFrom) }
	if slices.MinFunc(inputs, byKnownFrom).knownFrom != 0 {
		p.Until = slices.MaxFunc(inputs, byKnownFrom).knownFrom
		if p.Last = min(p.Last, p.Until-1); p.Last < p.First {
			return nil
		}
	}
	sizes := map[redoubt.DiskID]uint64{}
	for _, d := range slices.Concat(c.g.Disks, c.th.o.Catalog.DisksAt(c.g.ID, redoubt.Position{Epoch: last.Epoch, LSN: last.Last})) {
		sizes[d.ID] = d.Size // A disk that is still being copied is missing from the second list.
	}
	for disk, size := range sizes {
		p.Ordinal, p.Disk, p.Extent = next+uint64(len(cmd.Add)), disk, redoubt.Extent{Len: size}
		n, err := c.lostPack(p, int(first.Size), int(first.HeadLen), first.CRC)
		if err != nil {
			return err
		}
		cmd.Add = append(cmd.Add, n)
	}
	return nil
}
