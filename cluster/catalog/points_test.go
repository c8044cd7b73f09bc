package catalog

import (
	"testing"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/timeline"
)

func (m *machine) isPoint(e redoubt.Epoch, l redoubt.LSN) bool {
	past := m.s.timeline(m.s.groups["g"])
	return past.Check(redoubt.Position{Epoch: e, LSN: l}) == nil
}

func TestRevealEpoch(t *testing.T) {
	m := newMachine(t, 3)
	m.protected("g")
	m.operate("g", OpUnprotect)
	m.operate("g", OpProtect)
	m.must(RevealEpoch{Group: "g", Epoch: 2})
	if m.s.retention("g").Track(2).Horizon != timeline.NoPoint {
		t.Fatal("the epoch of the source's copy was revealed")
	}
	// Older versions promoted the start of the empty epoch.
	m.must(Promote{Group: "g", Kind: PromoteUnplanned, Point: redoubt.Position{Epoch: 2, LSN: 10}, NewEpoch: 3, Writer: "target/n1"})
	m.commit("g", 5)
	if m.isPoint(3, 12) {
		t.Fatal("Promote has another effect than in older versions")
	}
	m.must(RevealEpoch{Group: "g", Epoch: 3})
	if m.s = reload(t, m.s); !m.isPoint(3, 12) {
		t.Error("production's write is no point")
	}
	m.must(CancelFailover{Group: "g", NewEpoch: 4})
	if m.commit("g", 5); m.isPoint(4, 12) {
		t.Error("after a cancel, a part of the source's copy is a point")
	}
}

func TestHidePoints(t *testing.T) {
	m := newMachine(t, 3)
	m.protected("g") // up to 1:10
	term := m.group("g").OwnerTerm
	m.must(HidePoints{Group: "g", Epoch: 1, OwnerTerm: term, After: 15, Whole: 30})
	m.must(HidePoints{Group: "g", Epoch: 1, OwnerTerm: term, After: 12, Whole: 20})
	m.refused(HidePoints{Group: "g", Epoch: 1, OwnerTerm: term + 1, After: 10, Whole: 20}, redoubt.ErrFenced)
	if m.commit("g", 10); len(m.s.gaps["g"]) != 1 || !m.isPoint(1, 12) || m.isPoint(1, 13) || m.isPoint(1, 20) {
		t.Fatalf("gaps: %+v", m.s.gaps["g"])
	}

	// The gap outlasts a cancelled failover, and ends without a baseline.
	m.must(Promote{Group: "g", Kind: PromoteUnplanned, Point: redoubt.Position{Epoch: 1, LSN: 12}, NewEpoch: 2, Writer: "target/n1"})
	m.must(CancelFailover{Group: "g", NewEpoch: 3})
	if m.commit("g", 10); m.isPoint(3, 29) || !m.isPoint(3, 30) || m.group("g").State != StateProtected {
		t.Fatalf("the group is %s, with the gaps %+v", m.group("g").State, m.s.gaps["g"])
	}

	// It does not end the wait for another gap's baseline.
	term = m.group("g").OwnerTerm
	m.must(HidePoints{Group: "g", Epoch: 3, OwnerTerm: term, After: 32, Whole: 35})
	m.must(OpenGap{Group: "g", Epoch: 3, OwnerTerm: term, After: 30, Cause: timeline.GapOverflow})
	m.s = reload(t, m.s)
	if m.commit("g", 10); m.isPoint(3, 40) || m.group("g").State != StateResyncing {
		t.Errorf("the group is %s, with the gaps %+v", m.group("g").State, m.s.gaps["g"])
	}
}
