package thin

import (
	"fmt"
	"iter"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/ship"
	"github.com/redoubt-dr/redoubt/target/shards"
)

// input is a segment or a pack that a job replaces.
type input struct {
	segment catalog.Segment
	line    redoubt.Epoch
	head    *ship.Delta
	loss    shards.Loss

	headless  bool        // head has only what the index remembers
	knownFrom redoubt.LSN // if headless, the first point for which head is complete; 0 if there is none

	blocks [][]byte // inflated; nil until load
}

// versions yields the entries that change a disk.
func (in *input) versions() iter.Seq[version] {
	return func(yield func(version) bool) {
		for i := range in.head.Entries {
			e := &in.head.Entries[i]
			v := version{Extent: e.Extent, write: e, from: in}
			if in.head.IsPack() {
				v.until = e.Until()
			}
			if e.Extent.Len > 0 && (e.Kind.Zeroes() || e.HasData()) && !yield(v) {
				return
			}
		}
	}
}

func (in *input) weight() (sum uint64) {
	for v := range in.versions() {
		sum += v.weight()
	}
	return sum
}

// load inflates the blocks of the whole encoding.
func (in *input) load(d *ship.Delta) (err error) {
	in.blocks = make([][]byte, len(d.Blocks()))
	for i := range in.blocks {
		if in.blocks[i], err = d.Block(i); err != nil {
			return err
		}
	}
	return nil
}

// content returns the version as an entry, and its data. The checksum of a part must add up to the
// write's with those of the rest, so it is as good as the host's (rule T4). That of a whole write
// is verified in the finished pack.
func (v *version) content() (e ship.Entry, data []byte, err error) {
	e = *v.write
	if e.Extent = v.Extent; !e.HasData() {
		return e, nil, nil
	}
	corrupt := func() error {
		return &redoubt.Error{Op: "compact the write at LSN", Object: e.LSN.String(), Err: fmt.Errorf("its data does not match its checksum: %w", redoubt.ErrCorrupt)}
	}
	blocks := v.from.blocks
	if int(e.Block) >= len(blocks) || int(e.BlockOff+e.DataLen) > len(blocks[e.Block]) {
		return e, nil, corrupt()
	}
	whole := blocks[e.Block][e.BlockOff:][:e.DataLen]
	if v.Extent == v.write.Extent {
		return e, whole, nil
	}
	skip := v.Off - v.write.Extent.Off
	data = whole[skip:][:v.Len]
	e.CRC = redoubt.Checksum(data)
	upToEnd := redoubt.ChecksumJoin(redoubt.Checksum(whole[:skip]), e.CRC, int64(v.Len))
	if redoubt.ChecksumUpdate(upToEnd, whole[skip+v.Len:]) != v.write.CRC {
		return e, nil, corrupt()
	}
	return e, data, nil
}
