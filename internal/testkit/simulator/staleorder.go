package simulator

import (
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt/internal/site/states"
)

// restoreHalfCopy backs the source up if its copy from the secondary is unfinished, and restores that
// backup after a failback. A resynchronisation from those disks must not end Normal.
func (s *site) restoreHalfCopy(node string) {
	unfinished := func() bool {
		s.doAll("cut s1 all; start s1; wait 1s")
		g := s.refresh(s.source())
		return g.GetState() == states.Resyncing && g.GetReadOnly()
	}
	defer s.doAll("heal")
	if !unfinished() {
		return
	}
	s.doAll("stop s1; backup s1; recover; restore s1")
	if !unfinished() {
		return
	}
	s.doAll("heal; wait 10s")
	if !s.operate(node, []string{"resync", group}) {
		return
	}
	if time.Sleep(30 * time.Second); normal(s.refresh(s.source())) {
		fail("unnoticed damage", "%s says Normal although its disks are an unfinished copy", sourceName)
	}
}

// rollBackUnderOrder orders a copy of the disks and then rolls the source back, or only its images.
// The order does not cover those disks, so health must not return to Normal.
//
// order is resync or protect. With the prefix unheard-, the source is down when it is given.
// failover says whether an unplanned failover begins before or after the rollback, or never.
func (s *site) rollBackUnderOrder(node, order, part, failover string) {
	source := s.source()
	run := func(line string) bool { return s.operate(node, strings.Fields(line)) }
	if !s.imagesReplicated() || !s.mayDamage(source) {
		return
	}
	if s.doAll("backup s1"); !s.write("write", "data", 5) || !s.settle(10*time.Second) {
		return
	}
	defer s.doAll("heal")
	s.doAll("wait 20s; redoubt s1 group set g verify.rate=1MiB link.limit=32KiB; noise")
	before := s.refresh(source).GetHead().GetEpoch()
	order, unheard := strings.CutPrefix(order, "unheard-")
	if unheard {
		s.stop(source)
	}
	if order == "protect" && (!run("group unprotect g") || !run("group protect g")) || order != "protect" && !run("resync g") {
		return
	}
	if !unheard && !s.awaitCopy(before) {
		return
	}
	s.stop(source)
	if h := s.host(node); h == nil || s.refresh(h).GetState() != states.Resyncing || failover == "before" && !run("failover unplanned g") {
		return
	}
	s.restore(sourceName, strings.TrimPrefix(part, "all"))
	s.doAll("start s1; wait 5s")
	if failover == "after" && !run("failover unplanned g") || failover != "never" && !run("failover cancel g") {
		return
	}
	if s.doAll("redoubt s1 group set g --unset link.limit; wait 30s"); normal(s.refresh(source)) {
		fail("unnoticed damage", "%s says Normal although it was rolled back after the order to copy its disks", sourceName)
	}
}

// damageAwaitingResync damages a write that the journal has let go because a resynchronisation is
// required. That resynchronisation must not end Normal.
func (s *site) damageAwaitingResync(node string) {
	source := s.source()
	if !s.imagesReplicated() || !s.mayDamage(source) {
		return
	}
	s.doAll("backup s1; write data 5; wait 2s; restore s1; start s1; wait 10s")
	if s.refresh(source).GetState() != states.ResyncRequired || !s.write("write", "data", 6) {
		return
	}
	s.doAll("wait 10s; stop s1; change-image data 6; start s1; wait 10s")
	if !s.operate(node, []string{"resync", group}) {
		return
	}
	if time.Sleep(30 * time.Second); normal(s.refresh(source)) {
		fail("unnoticed damage", "%s says Normal although the only copy of a write was damaged", sourceName)
	}
}

// awaitCopy reports whether the source soon replicates in a later epoch than before.
func (s *site) awaitCopy(before uint64) bool {
	for range 100 {
		g := s.refresh(s.source())
		if time.Sleep(100 * time.Millisecond); g.GetCommitted().GetEpoch() > before && g.GetHead().GetEpoch() > before {
			return true
		}
	}
	return false
}
