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
