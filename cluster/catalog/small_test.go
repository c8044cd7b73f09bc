package catalog

import (
	"bytes"
	"slices"
	"testing"

	"github.com/redoubt-dr/redoubt"
)

func TestNarrowedCodes(t *testing.T) {
	for _, c := range []struct{ k, m, nodes, data, parity int }{
		{2, 1, 0, 1, 0}, {2, 1, 1, 1, 0}, {2, 1, 2, 1, 1}, {2, 1, 3, 2, 1}, {2, 1, 9, 2, 1},
		{4, 2, 2, 1, 1}, {4, 2, 3, 1, 2}, {4, 2, 5, 3, 2}, {4, 2, 6, 4, 2},
	} {
		if k, m := narrowed(c.k, c.m, c.nodes); k != c.data || m != c.parity {
			t.Errorf("%d+%d on %d nodes is %d+%d, want %d+%d", c.k, c.m, c.nodes, k, m, c.data, c.parity)
		}
	}
}

func TestOnlySmallSitesAcceptWideGroups(t *testing.T) {
	m := newMachine(t, 1)
	c := &Catalog{s: m.s}
	m.refused(createG("g"), redoubt.ErrUnavailable)
	m.refused(c.Creation(createG("g"), false, 3), redoubt.ErrUnavailable) // two founders have not registered
	m.refused(c.Creation(createG("g"), true, 1), redoubt.ErrNotFound)
	m.must(c.Creation(createG("g"), false, 1))
	if g := m.group("g"); g.K != 2 || g.M != 1 {
		t.Errorf("the group asks for %d+%d", g.K, g.M)
	}
	newMachine(t, 0).refused(CreateSmallGroup{Group: createG("g")}, redoubt.ErrUnavailable)
}

// copiesTo returns all copies that a node should store now.
func (m *machine) copiesTo(id redoubt.NodeID, live func(redoubt.NodeID) bool) AddCopies {
	cmd := AddCopies{Node: id}
	for at, more := (CopyCursor{}), true; more; {
		var in []Incoming
		in, at, more = (&Catalog{s: m.s}).CopiesTo(id, at, 3, live)
		for _, shard := range in {
			cmd.Shards = append(cmd.Shards, ShardOf{ShardRef: shard.ShardRef, CRC: shard.Segment.CRC})
		}
	}
	return cmd
}

func TestHistoryIsCopiedToNewNodes(t *testing.T) {
	m := newMachine(t, 1)
	for _, id := range []string{"g", "h"} {
		g := m.must(CreateSmallGroup{Group: createG(id)}).(Group)
		for i := range uint64(10) {
			sg := seg(g, i, redoubt.LSN(i+1), redoubt.LSN(i+1))
			sg.K, sg.M, sg.Nodes, sg.Stored, sg.ShardSize = 1, 0, []redoubt.NodeID{"n1"}, 1, sg.Size
			m.must(batch(g, sg))
		}
	}
	uncopied := func(want uint64) {
		t.Helper()
		for _, s := range []*state{m.s, reload(t, m.s)} {
			if r := (&Catalog{s: s}).Redundancy("g"); r.Segments != 10 || r.Uncopied != want || r.Degraded+r.Bare != 0 {
				t.Fatalf("%+v, want %d uncopied", r, want)
			}
		}
	}
	uncopied(0)
	m.join("n2", "")
	m.join("n3", "")
	uncopied(10)
	if plan := (&Catalog{s: m.s}).NextMoves(alive, 0); plan != nil {
		t.Errorf("shards are levelled before they are redundant: %v", plan)
	}

	second, third := m.copiesTo("n2", alive), m.copiesTo("n3", alive)
	all := m.copiesTo("n3", func(id redoubt.NodeID) bool { return id != "n2" })
	if len(second.Shards) != 10 || len(third.Shards) != 10 || len(all.Shards) != 20 || len(m.copiesTo("n1", alive).Shards) != 0 {
		t.Fatalf("n2 gets %d copies, n3 %d, and %d without n2", len(second.Shards), len(third.Shards), len(all.Shards))
	}
	pruned := second.Shards[0]
	pruned.CRC++
	m.must(AddCopies{Node: "n2", Shards: []ShardOf{pruned}})
	m.must(AddCopies{Node: "n1", Shards: second.Shards})
	m.must(AddCopies{Node: "unknown", Shards: second.Shards})
	uncopied(10)

	m.must(second)
	uncopied(5)
	m.must(all) // half of them come too late
	uncopied(0)
	if m.node("n3").Away == 0 {
		t.Error("n3 is not told to delete its surplus copies")
	}
	for _, sg := range (&Catalog{s: m.s}).Segments("g", 1, 0, 10) {
		if want := []redoubt.NodeID{"n1", nodeName(1 + int(sg.Ordinal%2))}; sg.M != 1 || sg.Stored != 3 || !slices.Equal(sg.Nodes, want) {
			t.Errorf("%+v", sg)
		}
	}
	if lost := m.s.lostWithout("n1", alive); lost != 0 {
		t.Errorf("%d segments depend on the first node", lost)
	}
	before := m.image()
	if m.s = reload(t, m.s); !bytes.Equal(before, m.image()) {
		t.Error("the snapshot differs after loading")
	}
}
