package catalog

import (
	"testing"

	"github.com/redoubt-dr/redoubt"
)

func TestMoveGroup(t *testing.T) {
	m := newMachine(t, 3)
	m.protected("g")
	m.must(BindJournal{Group: "g", Epoch: 1, Journal: "j"})
	m.must(SetLives{Group: "g", Lives: Lives{Life: "a", Epoch: 1}})
	m.must(MoveGroup{Group: "g", NewEpoch: 2, Source: "host2", Now: 5})
	m.refused(MoveGroup{Group: "g", NewEpoch: 2, Source: "host3"}, redoubt.ErrFenced)
	m.must(MoveGroup{Group: "g", NewEpoch: 3, Source: "host3", Now: 6}) // before host2 has compared the disks
	m.s = reload(t, m.s)
	if g := m.group("g"); g.Source != "host3" || g.Writer != "source/host3" || m.visible("g") != at(1, 10) {
		t.Fatalf("%+v, newest point %s", g, m.visible("g"))
	}
	if len(m.s.bindings)+len(m.s.lives) > 0 {
		t.Error("the catalog still expects the journal of the first host")
	}
	m.whole("g", 12)
	if g := m.group("g"); g.State != StateProtected || m.visible("g") != g.Committed {
		t.Fatalf("%s, newest point %s of %s", g.State, m.visible("g"), g.Committed)
	}
	m.must(Promote{Group: "g", Kind: PromoteUnplanned, Point: m.group("g").Committed, NewEpoch: 4, Writer: "target/n2"})
	m.refused(MoveGroup{Group: "g", NewEpoch: 5, Source: "host2"}, redoubt.ErrState)

	m.must(createG("copying"))
	m.must(MoveGroup{Group: "copying", NewEpoch: 2, Source: "host2", Now: 5})
	m.whole("copying", 2)
	if g := m.group("copying"); g.State != StateProtected || m.visible("copying") != g.Committed {
		t.Fatalf("a move during the first copy: %s, newest point %s of %s", g.State, m.visible("copying"), g.Committed)
	}
}
