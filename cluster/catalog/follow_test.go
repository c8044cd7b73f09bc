package catalog

import (
	"testing"

	"github.com/redoubt-dr/redoubt"
)

// A catalog that was made anew, or put back to a copy of before a failover, goes
// on from the epoch of the source.
func TestFollowEpoch(t *testing.T) {
	m := newMachine(t, 3)
	m.must(createG("new"))
	m.refused(FollowEpoch{Group: "new", Epoch: 1, Source: 1 << 40, Reason: "why"}, redoubt.ErrInvalid)
	g := m.must(FollowEpoch{Group: "new", Epoch: 1, Source: 3, Reason: "why", Now: 5}).(Group)
	if g.Epoch != 4 || g.State != StateInitialSync || m.s.standing("new").Anew != 4 {
		t.Fatalf("%+v", g)
	}
	m.whole("new", 2)
	if g := m.group("new"); g.State != StateProtected || m.visible("new") != g.Committed {
		t.Fatalf("%s, visible %s of %s", g.State, m.visible("new"), g.Committed)
	}

	m.protected("old")
	m.must(SetLives{Group: "old", Lives: Lives{Life: "a", Epoch: 1}})
	m.refused(FollowEpoch{Group: "old", Epoch: 1, Source: 1, Reason: "why"}, redoubt.ErrState)
	g = m.must(FollowEpoch{Group: "old", Epoch: 1, Source: 3, Reason: "why", Now: 5}).(Group)
	m.s = reload(t, m.s)
	if g.Epoch != 3 || g.State != StateResyncRequired || m.s.bindings["old"].Lost != "why" || m.visible("old") != at(1, 10) || m.s.lives["old"].Life != "" {
		t.Fatalf("%+v, visible %s", g, m.visible("old"))
	}
	m.must(BeginResync{Group: "old", NewEpoch: 4, Now: 7})
	m.whole("old", 12)
	m.must(Promote{Group: "old", Kind: PromoteUnplanned, Point: m.group("old").Committed, NewEpoch: 5, Writer: "target/n2"})
	m.refused(FollowEpoch{Group: "old", Epoch: 5, Source: 9, Reason: "why"}, redoubt.ErrState)
}

// A group goes when nothing of it is left, with all that was noted of it.
func TestForgetGroup(t *testing.T) {
	m := newMachine(t, 3)
	m.inGap("g")
	m.must(BindJournal{Group: "g", Epoch: 1, Journal: "j"})
	m.must(SetLives{Group: "g", Lives: Lives{Life: "a", Epoch: 1}})
	forget := ForgetGroup{Group: "g", UUID: "uuid-g"}
	m.refused(forget, redoubt.ErrState)
	m.operate("g", OpUnprotect)
	m.refused(forget, redoubt.ErrState)
	g := m.operate("g", OpDeletePoints)
	m.refused(forget, redoubt.ErrState)
	for _, n := range m.s.nodeIDs() {
		m.must(EraseDone{Group: "g", UUID: "uuid-g", Erased: g.Epoch, Node: n})
	}
	m.refused(ForgetGroup{Group: "g", UUID: "another"}, redoubt.ErrExists)
	m.must(forget)
	m.must(forget)
	m.s = reload(t, m.s)
	if len(m.s.groups)+len(m.s.byUUID)+len(m.s.gaps)+len(m.s.bindings)+len(m.s.lives)+len(m.s.stands)+len(m.s.retain) != 0 {
		t.Errorf("left: %+v", m.s)
	}
	c := &Catalog{s: m.s}
	if !c.Forgotten("uuid-g") || c.FirstLeft("g", "uuid-g", 1, 3, 9) != 9 || c.FirstLeft("later", "uuid-later", 1, 3, 9) != 3 {
		t.Error("it is not known of the forgotten group that nothing of it is left")
	}
	// Its source makes it again: no epoch of before has segments that nodes may remember.
	again := m.must(createG("g")).(Group)
	st := m.s.standing("g")
	if again.Epoch != g.Epoch+1 || again.State != StateInitialSync || st.Anew != again.Epoch || st.Erased != again.Epoch || c.Forgotten("uuid-g") {
		t.Errorf("%+v, %+v after epoch %d", again, st, g.Epoch)
	}
	m.must(batch(again, seg(again, 0, 1, 10)))
	m.s = reload(t, m.s)
}

// Production whose node is lost is opened by another one, after the commit as well, and the
// group does not go back to a source that lacks what was written since.
func TestProductionGoesOnElsewhere(t *testing.T) {
	m := newMachine(t, 3)
	m.protected("g")
	at := func() Promote {
		g := m.group("g")
		return Promote{Group: "g", Kind: PromoteElsewhere, Point: g.Committed, NewEpoch: g.Epoch + 1, Writer: "target/n3"}
	}
	m.refused(at(), redoubt.ErrState)
	p := at()
	p.Kind, p.Writer = PromoteUnplanned, "target/n2"
	m.must(p)
	m.commit("g", 4)
	m.refused(at(), redoubt.ErrState) // another point is chosen, or none
	m.must(CommitFailover{Group: "g", Epoch: m.group("g").Epoch})
	for _, way := range []func(){func() {}, func() { m.must(ReverseReplicate{Group: "g", Epoch: m.group("g").Epoch}) }, func() { m.must(ReverseReplicate{Group: "g", Epoch: m.group("g").Epoch}); m.operate("g", OpPause) }} {
		way()
		p := at()
		if g := m.must(p).(Group); g.State != StateFailedOver || g.Writer != "target/n3" || g.Committed.LSN != p.Point.LSN || g.Prior != StateNone {
			t.Fatalf("%+v", g)
		}
		m.refused(CancelFailover{Group: "g", NewEpoch: m.group("g").Epoch + 1}, redoubt.ErrState)
	}
}
