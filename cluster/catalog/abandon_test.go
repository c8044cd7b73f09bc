package catalog

import (
	"testing"

	"github.com/redoubt-dr/redoubt"
)

func TestAbandonSegmentsKeepsToItsLimits(t *testing.T) {
	m := newMachine(t, 4)
	m.protected("g")
	for range 2 {
		g := m.group("g")
		s := seg(g, m.s.history("g", 1).len(), g.Committed.LSN+1, g.Committed.LSN+1)
		s.Stored = 0b011 // The lowest bit is n1.
		m.must(batch(g, s))
	}
	m.refused(AbandonSegments{ID: "n1", Max: 1}, redoubt.ErrState)
	m.s.locks.of = map[redoubt.GroupID]*Lock{"g": {}}
	m.refused(AbandonSegments{ID: "n1", Max: 2}, redoubt.ErrState)
	delete(m.s.locks.of, "g")
	m.must(AbandonSegments{ID: "n1", Max: 2})
	if lost := (&Catalog{s: m.s}).Redundancy("g").Lost; lost != 2 || m.s.nodes["n1"].State != NodeRemoved {
		t.Errorf("%d segments are lost, and the node is %s", lost, m.s.nodes["n1"].State)
	}
}
