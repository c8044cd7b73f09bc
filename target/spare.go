package target

import (
	"context"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/target/index"
	"github.com/redoubt-dr/redoubt/target/shards"
	"github.com/redoubt-dr/redoubt/target/view"
)

// A shard can be corrupt without anybody knowing. While a segment has a spare shard, that costs
// nothing. Without one, only a read shows that the history can replace another copy of the data.

// spareWindow is how many bytes of a disk ReadWithoutSpare reads at a time.
const spareWindow = 4 << 20

// HasSpareShards reports whether each segment of the group has more shards on running nodes than a read needs.
func (s *Store) HasSpareShards(g *catalog.Group) bool {
	down := 0
	for _, n := range s.catalog.Nodes() {
		if n.State.Member() && !s.running(n.ID) {
			down++
		}
	}
	_, parity := s.catalog.Code(g.K, g.M)
	r := s.catalog.Redundancy(g.ID)
	return down < parity && r.Lost+r.Bare+r.Uncopied == 0 && (down == 0 || r.Degraded == 0)
}

func (s *Store) running(n redoubt.NodeID) bool { return n == s.self || s.node.Alive(n) }

// ReadWithoutSpare reads the data of the group's newest point that has no spare shard, and returns
// why any of it cannot be read. That can take as long as reading the whole disks.
func (s *Store) ReadWithoutSpare(ctx context.Context, g *catalog.Group) error {
	if s.HasSpareShards(g) {
		return nil
	}
	past, _ := s.catalog.Timeline(g.ID)
	v, err := s.View(ctx, g.ID, past.Visible(g.Committed))
	if err != nil {
		return err
	}
	defer v.Close()
	for _, d := range v.Disks() {
		if err := s.readDiskWithoutSpare(ctx, g, v, d); err != nil {
			return err
		}
	}
	return nil
}

func (s *Store) readDiskWithoutSpare(ctx context.Context, g *catalog.Group, v *view.View, d redoubt.Disk) error {
	noSpare := func(e redoubt.Epoch, ordinal uint64) bool {
		sg, err := s.shards.Segment(shards.SeriesOf(g, e), ordinal)
		reachable := 0
		for i, n := range sg.Nodes {
			if sg.Stored&(1<<i) != 0 && s.running(n) {
				reachable++
			}
		}
		return err != nil || reachable <= int(sg.K)
	}
	buf := make([]byte, spareWindow)
	for from := uint64(0); ; {
		data, more, err := v.NextData(d.ID, from)
		if err != nil || !more {
			return err
		}
		data.Len = min(data.Len, spareWindow)
		var piece *index.Piece
		if piece, err = v.Find(ctx, d.ID, data, noSpare); piece != nil {
			err = v.ReadThrough(d.ID, buf[:data.End()-piece.Extent.Off], piece.Extent.Off)
		}
		if err != nil {
			return err
		}
		from = data.End()
	}
}
