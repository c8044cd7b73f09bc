package catalog

import (
	"fmt"

	"github.com/redoubt-dr/redoubt"
)

// ShardOf is a shard of one delta. CRC is that of the segment it was made from.
type ShardOf struct {
	ShardRef
	CRC uint32
}

// ReportShards tells that shards became durable on Node after their segment was
// committed (a repair), or, with Lost, that they were found missing or rotten
// there. A shard that the catalog does not name there (any more), since its
// segment was thinned or it has another home, is left out. Result: nil.
//
// It takes the place of ShardsStored, which did not say of which delta the
// shards are, and so could set a bit of what is left of a thinned segment.
type ReportShards struct {
	Node   redoubt.NodeID
	Lost   bool
	Shards []ShardOf
}

func (c ReportShards) kind() kind { return kindReportShards }

func (c *ReportShards) code(cd *coder) {
	cd.nodeID(&c.Node)
	cd.bool(&c.Lost)
	cd.shardsOf(&c.Shards)
}

func (c ReportShards) check() error {
	if len(c.Shards) == 0 || len(c.Shards) > MaxBatch {
		return invalid("report shards of node", string(c.Node), fmt.Sprintf("%d shards", len(c.Shards)))
	}
	return redoubt.ValidName("node", string(c.Node))
}

func (c ReportShards) apply(s *state) (any, error) {
	for _, of := range c.Shards {
		k := of.key()
		r, p, ok := s.shard(k)
		if !ok || r.crc != of.CRC || p.nodes[k.shard] != c.Node {
			continue
		}
		s.edit(s.epochs[k.epochKey], k.ordinal, func(r *record) {
			r.stored |= 1 << k.shard
			if c.Lost {
				r.stored &^= 1 << k.shard
			}
		})
	}
	return nil, nil
}

func (cd *coder) shardRef(r *ShardRef) {
	cd.groupID(&r.Group)
	cd.epoch(&r.Epoch)
	cd.uvar(&r.Ordinal)
	cd.u8(&r.Shard)
}

func (cd *coder) shardsOf(shards *[]ShardOf) {
	list(cd, shards, MaxBatch, "number of shards", func(of *ShardOf) {
		cd.shardRef(&of.ShardRef)
		cd.u32(&of.CRC)
	})
}
