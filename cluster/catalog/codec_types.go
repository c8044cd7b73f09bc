package catalog

import (
	"encoding/binary"
	"math"

	"github.com/redoubt-dr/redoubt"
)

const maxName = 64

func (cd *coder) groupID(v *redoubt.GroupID) { cd.str((*string)(v), maxName, "group") }
func (cd *coder) nodeID(v *redoubt.NodeID)   { cd.str((*string)(v), maxName, "node") }
func (cd *coder) diskID(v *redoubt.DiskID)   { bounded(cd, v, math.MaxUint16, "disk") }
func (cd *coder) epoch(v *redoubt.Epoch)     { cd.uvar((*uint64)(v)) }
func (cd *coder) lsn(v *redoubt.LSN)         { cd.uvar((*uint64)(v)) }

func (cd *coder) pos(p *redoubt.Position) {
	cd.epoch(&p.Epoch)
	cd.lsn(&p.LSN)
}

func (cd *coder) extent(x *redoubt.Extent) {
	cd.uvar(&x.Off)
	cd.uvar(&x.Len)
}

func (cd *coder) disks(disks *[]redoubt.Disk) {
	list(cd, disks, MaxDisks, "number of disks", func(d *redoubt.Disk) {
		cd.diskID(&d.ID)
		cd.str(&d.Name, maxName, "disk name")
		cd.uvar(&d.Size)
	})
}

func (cd *coder) fork(f *redoubt.Fork) {
	cd.epoch(&f.Epoch)
	cd.epoch(&f.Parent)
	cd.lsn(&f.At)
}

func (cd *coder) receipt(r *Receipt) {
	cd.epoch(&r.Epoch)
	cd.lsn(&r.First)
	cd.lsn(&r.Last)
	cd.uvar(&r.Writes)
	cd.uvar(&r.Bytes)
	cd.i64(&r.FirstTime)
	cd.i64(&r.LastTime)
	cd.i64(&r.Time)
}

func (cd *coder) node(n *NodeInfo) {
	cd.nodeID(&n.ID)
	cd.str(&n.Addr, maxAddr, "address")
	cd.str(&n.Instance, maxName, "instance")
}

func (cd *coder) group(g *Group) {
	cd.groupID(&g.ID)
	cd.str(&g.UUID, maxName, "uuid")
	cd.str(&g.Source, maxName, "source")
	cd.str(&g.SourceAddr, maxAddr, "address")
	cd.disks(&g.Disks)
	bounded(cd, &g.K, MaxShards, "data shards")
	bounded(cd, &g.M, MaxShards, "parity shards")
	cd.i64(&g.CreatedAt)
	cd.groupState(&g.State)
	cd.groupState(&g.Prior)
	cd.epoch(&g.Epoch)
	list(cd, &g.Lineage, maxLineage, "number of epochs", cd.fork)
	cd.str(&g.Writer, maxAddr, "writer")
	cd.str((*string)(&g.Owner), maxName, "owner")
	cd.uvar(&g.OwnerTerm)
	cd.pos(&g.Committed)
	cd.i64(&g.CommittedTime)
	cd.lsn(&g.Baseline)
	cd.pos(&g.Promoted)
	cd.i64(&g.PromotedAt)
	cd.lsn(&g.KnownHead)
	cd.i64(&g.KnownHeadTime)
	cd.i64(&g.LastContact)
	cd.pos(&g.Before)
	optional(cd, &g.Receipt, cd.receipt)
}

func (cd *coder) groupState(s *State) {
	enum(cd, s)
	if *s > StateReverseReplicating {
		cd.bad("the group's state is unknown")
	}
}

func (cd *coder) segment(s *Segment) {
	if !cd.reading {
		cd.b = appendSegment(cd.b, s)
		return
	}
	cd.epoch(&s.Epoch)
	cd.uvar(&s.Ordinal)
	cd.lsn(&s.First)
	cd.lsn(&s.Last)
	cd.i64(&s.FirstTime)
	cd.i64(&s.LastTime)
	cd.u32(&s.Size)
	cd.u32(&s.HeadLen)
	cd.u32(&s.ShardSize)
	cd.placement(&s.K, &s.M, &s.Nodes)
	cd.uvar(&s.Stored)
	cd.u32(&s.CRC)
	cd.lsn(&s.Baseline)
}

// appendSegment writes what segment reads. Segments are most of the log, and
// writing them through the coder makes a large commit almost 50% slower to encode.
func appendSegment(b []byte, s *Segment) []byte {
	for _, v := range [...]uint64{uint64(s.Epoch), s.Ordinal, uint64(s.First), uint64(s.Last)} {
		b = binary.AppendUvarint(b, v)
	}
	b = binary.BigEndian.AppendUint64(b, uint64(s.FirstTime))
	b = binary.BigEndian.AppendUint64(b, uint64(s.LastTime))
	for _, v := range [...]uint32{s.Size, s.HeadLen, s.ShardSize} {
		b = binary.BigEndian.AppendUint32(b, v)
	}
	b = binary.AppendUvarint(append(b, s.K, s.M), uint64(len(s.Nodes)))
	for _, n := range s.Nodes {
		b = appendString(b, string(n))
	}
	b = binary.AppendUvarint(b, s.Stored)
	b = binary.BigEndian.AppendUint32(b, s.CRC)
	return binary.AppendUvarint(b, uint64(s.Baseline))
}

// placement codes the numbers of data and parity shards, and the node of each shard.
func (cd *coder) placement(k, m *uint8, nodes *[]redoubt.NodeID) {
	cd.u8(k)
	cd.u8(m)
	list(cd, nodes, MaxShards, "number of shards", cd.nodeID)
}
