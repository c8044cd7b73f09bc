package catalog

import (
	"testing"

	"github.com/redoubt-dr/redoubt"
)

func TestMoveProduction(t *testing.T) {
	m := newMachine(t, 3)
	m.protected("g")
	move := func(to redoubt.NodeID) MoveProduction {
		doc := Document{Kind: "serving", Name: "g", Version: m.s.documents.revision, Body: []byte(to)}
		return MoveProduction{Group: "g", Head: m.group("g").Committed, To: to, Document: doc}
	}
	m.refused(move("n2"), redoubt.ErrState)
	m.must(Promote{Group: "g", Kind: PromoteUnplanned, Point: at(1, 8), NewEpoch: 2, Writer: "target/n1", Now: 7})
	m.commit("g", 5)
	m.refused(move("n9"), redoubt.ErrNotFound)
	unstored, voided := move("n2"), move("n2")
	unstored.Head.LSN++
	m.refused(unstored, redoubt.ErrState)
	m.must(voided.put())
	m.refused(voided, redoubt.ErrExists)

	first := move("n2")
	m.must(first)
	m.refused(first, redoubt.ErrFenced)
	m.s = reload(t, m.s)
	g := m.group("g")
	if g.Writer != "target/n2" || g.Owner != "n2" || g.Committed != at(3, 13) {
		t.Fatalf("not moved: %+v", g)
	}
	if g.State != StateFailoverCommitPending || g.Promoted != at(1, 8) || g.Before != at(1, 10) {
		t.Fatalf("the move changed the failover: %+v", g)
	}

	m.must(CommitFailover{Group: "g", Epoch: 3})
	m.must(ReverseReplicate{Group: "g", Epoch: 3})
	m.must(BeginJob{Job: JobRef{Group: "g", ID: 1}, Kind: JobFailback, Node: "n2", Epoch: 3})
	takeover := move("n3")
	m.refused(takeover, redoubt.ErrState)
	takeover.Force = true
	m.must(takeover)
	if g = m.group("g"); g.State != StateReverseReplicating || m.s.jobs["g"].running() != nil {
		t.Fatalf("after a takeover: %s, job %+v", g.State, m.s.jobs["g"].running())
	}
	if past := m.s.timeline(&g); past.Production != at(1, 8) || past.Moved != at(2, 13) {
		t.Errorf("retention keeps %s and %s, want the points of the failover and of the move", past.Production, past.Moved)
	}
}

func TestResumeProductionBeginsAfterTheLastSafeWrite(t *testing.T) {
	m := newMachine(t, 4)
	m.protected("g")
	m.must(Promote{Group: "g", Kind: PromoteUnplanned, Point: at(1, 10), NewEpoch: 2, Writer: "target/n1"})
	for i, stored := range []uint64{0b111, 0b110, 0b011, 0b011, 0b111} { // LSNs 11 to 15; the lowest bit is n1
		g := m.group("g")
		s := seg(g, uint64(i), g.Committed.LSN+1, g.Committed.LSN+1)
		s.Stored = stored
		m.must(batch(g, s))
	}
	for node, want := range map[redoubt.NodeID]redoubt.LSN{"n1": 12, "n2": 11, "n4": 15} {
		if got := m.s.safeHead("g", at(2, 10), node); got != want {
			t.Errorf("safe without %s up to %d, want %d", node, got, want)
		}
	}
	// The standby may be told to drop write 13 while its command is in flight.
	m.must(ShardsStored{Node: "n3", Shards: []ShardRef{{Group: "g", Epoch: 2, Ordinal: 2, Shard: 2}}})
	m.refused(AbandonNode{ID: "n1"}, redoubt.ErrState)
	m.must(ResumeProduction{Group: "g", Head: at(2, 12), To: "n2", Document: Document{Kind: "serving", Name: "g"}})
	if g := m.group("g"); g.Base() != at(2, 13) {
		t.Errorf("the epoch begins at %s, want 2:13", g.Base())
	}

	m.refused(RemoveNode{ID: "n1", Force: true}, redoubt.ErrState)
	m.must(AbandonNode{ID: "n1"})
	if moves := m.s.leavingMoves(func(id redoubt.NodeID) bool { return id != "n1" }, 100); len(moves) != 6 {
		t.Errorf("planned %v, want the shards of all segments but the lost one", moves)
	}
}
