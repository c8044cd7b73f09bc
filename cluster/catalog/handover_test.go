package catalog

import (
	"testing"

	"github.com/redoubt-dr/redoubt"
)

func TestHandoverWaitsForEverySegment(t *testing.T) {
	m := newMachine(t, 1)
	c := &Catalog{s: m.s}
	g := m.must(CreateSmallGroup{Group: createG("g")}).(Group)
	for i := range uint64(2) {
		sg := seg(g, i, redoubt.LSN(i+1), redoubt.LSN(i+1))
		sg.K, sg.M, sg.Nodes, sg.Stored, sg.ShardSize = 1, 0, []redoubt.NodeID{"n1"}, 1, sg.Size
		m.must(batch(g, sg))
	}
	finish := FinishHandover{ID: "n1"}
	m.refused(BeginHandover{ID: "n1", Successor: "n2"}, redoubt.ErrState)
	m.join("n2", "")
	m.must(SetOwner{Group: "g", Node: "n2", Term: g.OwnerTerm})
	m.refused(DrainNode{ID: "n1", Successor: "n2", Leave: true}, redoubt.ErrState) // as in older logs
	copies := m.copiesTo("n2", alive).Shards
	mirrored, single := copies[:1], copies[1:]
	single[0].Shard = 0
	m.must(AddCopies{Node: "n2", Shards: mirrored})

	m.must(ReportShards{Node: "n1", Lost: true, Shards: single})
	m.must(HandOverLost{Node: "n2", Shards: single}) // ignored: no handover has begun
	m.must(c.Replacement("n1", "n2"))
	m.refused(finish, redoubt.ErrState)
	m.must(ReportShards{Node: "n1", Shards: single})
	m.must(HandOverLost{Node: "n2", Shards: single}) // ignored: the shard is back
	m.refused(finish, redoubt.ErrState)

	m.must(c.NextMoves(alive, 0))
	m.must(FinishMoves{Node: "n2", Shards: single})
	m.must(ReportShards{Node: "n2", Lost: true, Shards: mirrored})
	m.refused(finish, redoubt.ErrState)
	m.must(ReportShards{Node: "n2", Shards: mirrored})

	m.must(DrainNode{ID: "n1", Cancel: true})
	m.refused(finish, redoubt.ErrState)
	m.must(c.Replacement("n1", "n2"))
	m.must(finish)
	if r := (&Catalog{s: reload(t, m.s)}).Redundancy("g"); r != (Redundancy{Segments: 2, Bytes: r.Bytes}) {
		t.Errorf("after the handover: %+v", r)
	}

	m.join("n3", "")
	if r := c.Redundancy("g"); r.Degraded != 1 || r.Uncopied != 1 || c.NextMoves(alive, 0) == nil {
		t.Errorf("the copies are not restored when the site grows: %+v", r)
	}
	m.join("n4", "")
	m.refused(BeginHandover{ID: "n2", Successor: "n3"}, redoubt.ErrState)
}
