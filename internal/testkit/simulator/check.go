package simulator

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/site/states"
)

// check compares what the site serves and offers with the model. It runs after each step.
func (s *site) check() {
	s.noteTrouble()
	s.checkSiteHealth()
	s.checkProduction()
	if node := s.answeringNode(); node != nil {
		_ = s.checkPoints(node) // while there are mishaps, a point need not be readable
		s.checkAnyPosition(node)
		s.checkLock(node)
		if s.vm != nil {
			s.checkBetweenCuts(node)
		}
	}
}

// answeringNode returns a node that knows the group, by preference the one that has production.
func (s *site) answeringNode() (node *host) {
	for _, h := range s.named("secondary") {
		if h.group != nil && (node == nil || writable(h.group) || h.group.GetEpoch() > node.group.GetEpoch()) {
			node = h
		}
	}
	return node
}

// checkProduction reads the disks wherever they take writes.
func (s *site) checkProduction() {
	for _, h := range s.named("all") {
		if h.role != pki.RoleRelay {
			s.checkServed(h)
		}
	}
}

// checkServed reports whether the host serves production, and fails if that has the wrong content.
func (s *site) checkServed(h *host) bool {
	g := s.refresh(h)
	if !writable(g) || s.hasVM(h) && !s.startVM() {
		return false
	}
	got, err := s.readServed(h, g.Disks)
	if err != nil {
		s.logf("%v", err)
		return false
	}
	if after := s.refresh(h); !writable(after) || after.Head.GetEpoch() != g.Head.GetEpoch() {
		return false // production has moved meanwhile
	}
	want, doubt, why := s.expected(h, g)
	if len(want) > 0 && !got.matchesAny(want, doubt) {
		fail("wrong production", "%s serves at %s %v\nbut %s %v", h.name, position(g.Head), got, why, want[len(want)-1])
	}
	if h.role == pki.RoleTarget && s.model.newest(func(*history) bool { return true }).host == sourceName {
		s.model.unproven = s.model.silent // the proof for a failback comes after all mishaps that leave a signal
	}
	s.model.served(h.name, g.Head, got)
	if from := s.model.continued(g); from != nil {
		s.model.current(h.name).continues = from
	}
	s.groupDisks = g.Disks
	return true
}

// expected returns what a writer may serve, which differences to overlook, and the reason.
func (s *site) expected(h *host, g *adminv1.Group) (want []content, doubt stamp, why string) {
	m := &s.model
	own := m.current(h.name)
	switch {
	case m.rolledBack[h.name] && h.role == pki.RoleSource:
		return nil, 0, ""
	case m.rolledBack[h.name]:
		return m.seen, m.doubt, "production never had that; its last content was"
	case own != nil && own.epoch == g.Head.GetEpoch():
		if h.role == pki.RoleSource || m.corruptProduction {
			doubt = m.doubt
		}
		return own.now, doubt, "its clients wrote"
	case m.continued(g) != nil:
		return s.expectedAfterMove(m.continued(g), g)
	case h.role == pki.RoleTarget:
		return m.at(written(g, g.GetPromotion().GetPosition())), m.doubt, "the promoted point had"
	}
	from, fork := m.ancestor(g)
	atSecondary := from != nil && !strings.HasPrefix(from.host, sourceName)
	twin := m.newest(func(o *history) bool { return o.epoch == g.Head.GetEpoch() && o.host != h.name && !o.forgotten })
	switch {
	case twin != nil && own != nil && g.GetState() == states.Unprotected: // nothing fences the host whose clone got the failback
		return slices.Concat(m.replicatedSince(own, true), own.now), m.doubt, "in an earlier epoch its clients wrote"
	case atSecondary && fork.GetEpoch() == g.Head.GetEpoch():
		if m.unproven || m.corruptProduction {
			doubt = m.doubt
		}
		return s.withVMTails(from.now), doubt, "before the failback " + from.host + " served"
	case own == nil:
		return nil, 0, ""
	case atSecondary: // a failover, a failback, or a resync after it, in an epoch that no client saw
		return slices.Concat(m.at(written(g, &adminv1.Position{Epoch: from.epoch, Lsn: fork.GetAt()})), from.now, own.now), m.doubt, "in an earlier epoch its clients wrote"
	}
	// A failover whose disks no client could read, and its failback.
	if from != nil && fork.GetEpoch() != g.Head.GetEpoch() && slices.Contains(m.failovers, fork.GetEpoch()) {
		want = m.at(written(g, &adminv1.Position{Epoch: from.epoch, Lsn: fork.GetAt()}))
	}
	missedFailback := from != nil && from.host != h.name // it went to the other of two cloned hosts
	return slices.Concat(want, m.replicatedSince(own, missedFailback), own.now), m.doubt, "in the epoch before its clients wrote"
}

// replicatedSince returns what reverse replication may have put on the source's disks since a
// history of its own. Unless allEpochs is set, only epochs that a restored secondary has forgotten count.
func (m *model) replicatedSince(own *history, allEpochs bool) (possible []content) {
	for i, h := range m.histories {
		// A reinstalled source writes in epoch 1 while a history that began before its own goes on.
		if i <= slices.Index(m.histories, own) && h.epoch <= own.epoch {
			continue
		}
		if !h.forgotten && !allEpochs || strings.HasPrefix(h.host, sourceName) {
			continue
		}
		for _, n := range h.notes {
			possible = append(possible, n.content)
		}
		possible = append(possible, h.now...)
	}
	return possible
}

// ancestor returns the history of the nearest epoch before the group's that a client has seen, and
// where the next epoch left it.
func (m *model) ancestor(g *adminv1.Group) (*history, *adminv1.Fork) {
	epoch := g.Head.GetEpoch()
	for _, fork := range slices.Backward(g.GetLineage()) {
		if fork.GetEpoch() != epoch {
			continue
		}
		if h := m.newest(func(h *history) bool { return h.epoch == fork.GetParent() && !h.forgotten }); h != nil {
			return h, fork
		}
		epoch = fork.GetParent()
	}
	return nil, nil
}

// written returns the position in the epoch that wrote p. The start of an epoch is a point of its parent.
func written(g *adminv1.Group, p *adminv1.Position) *adminv1.Position {
	for _, fork := range slices.Backward(g.GetLineage()) {
		if fork.GetEpoch() == p.GetEpoch() && fork.GetParent() != 0 && p.GetLsn() <= fork.GetAt() {
			p = &adminv1.Position{Epoch: fork.GetParent(), Lsn: p.GetLsn()}
		}
	}
	return p
}

// noteRollback gives the model a history for the epoch in which a rollback had the disks at the
// secondary site, because no client sees that epoch. Its only content is that of the chosen point.
// If epoch is 0, it is the one before the present epoch.
func (s *site) noteRollback(epoch uint64) {
	s.each("secondary", func(h *host) { s.refresh(h) })
	node := s.answeringNode()
	if node == nil || node.group.GetWriter() != "source/"+sourceName {
		return // Clients can still see the epoch.
	}
	epoch = cmp.Or(epoch, node.group.GetEpoch()-1)
	for _, fork := range node.group.GetLineage() {
		if fork.GetEpoch() != epoch || epoch == node.group.GetEpoch() {
			continue
		}
		start := &adminv1.Position{Epoch: epoch, Lsn: fork.GetAt()}
		point := written(node.group, start)
		if c, err := s.readPoint(node, position(point), ""); err == nil {
			s.comparePoint(node, position(point), c, s.model.at(point))
			s.model.rolledBack[rollbackHost] = true // A restored site may use the same epoch twice.
			s.model.served(rollbackHost, start, c)
		}
	}
}

// checkRolledBack compares the source's disks with the point that they were rolled back to.
func (s *site) checkRolledBack(node *host, at string) {
	want, err := s.readPoint(node, at, "")
	if err != nil || !s.checkServed(s.source()) {
		return
	}
	if got := s.model.current(sourceName).last().content; !got.matchesAny([]content{want}, s.model.doubt) {
		fail("wrong production", "after the rollback the source serves %v\nbut point %s has %v", got, at, want)
	}
}

// checkLossless follows a planned failover from the history before.
func (s *site) checkLossless(before *history) {
	s.checkProduction()
	after := s.model.newest(func(h *history) bool { return h.epoch > before.epoch })
	if after == nil || after.forgotten { // the new production cannot be read
		return
	}
	if after == s.model.histories[len(s.model.histories)-1] && !after.last().content.matchesAny(before.now, s.model.doubt) {
		fail("wrong production", "after a planned failover %s serves %v\nbut %s had %v", after.host, after.last().content, before.host, before.now[0])
	}
}

// checkPoints reads the newest point, every bookmark and two other points. It fails for wrong
// content, and returns the error of a point that cannot be read although it is not marked as unreadable.
func (s *site) checkPoints(node *host) error {
	list, err := ask(s, node, (*admin.Client).ListPoints, &adminv1.ListPointsRequest{Group: group})
	if err != nil || list.GetLatest() == nil {
		return err
	}
	sample := []*adminv1.Point{list.Latest}
	for range min(2, len(list.Points)) {
		sample = append(sample, pick(s, list.Points))
	}
	for _, point := range sample {
		p := point.GetPosition()
		if err := s.checkPoint(node, position(p), s.model.at(written(node.group, p))); err != nil && !point.GetUnreadable() {
			return err
		}
	}
	marks, err := ask(s, node, (*admin.Client).ListBookmarks, &adminv1.ListBookmarksRequest{Group: group})
	for _, b := range marks.GetBookmarks() {
		want := s.model.bookmarks[b.GetName()]
		if want == nil {
			want = s.model.at(&adminv1.Position{Epoch: b.GetEpoch(), Lsn: b.GetLsn()})
		}
		s.checkNewestBookmark(node, b.GetName())
		givenUp := node.group.GetRedundancy().GetAcceptedSegments() > 0 // The list of bookmarks does not say which.
		if err := s.checkPoint(node, "bookmark:"+b.GetName(), want); err != nil && (!givenUp || !errors.Is(err, redoubt.ErrCorrupt)) {
			return err
		}
	}
	return err
}

// checkAnyPosition reads a random position, because the list of points shows only a few of them.
func (s *site) checkAnyPosition(node *host) {
	if head := node.group.GetCommitted(); head.GetLsn() > 0 {
		s.checkPosition(node, 1+s.rand.Uint64N(head.GetLsn()))
	}
}

// checkEveryPosition reads the last 64 positions, because a fault may spoil only one of them.
func (s *site) checkEveryPosition() {
	if node := s.answeringNode(); node != nil {
		last := node.group.GetCommitted().GetLsn()
		for back := range min(64, last) {
			s.checkPosition(node, last-back)
		}
	}
}

func (s *site) checkPosition(node *host, lsn uint64) {
	p := written(node.group, &adminv1.Position{Epoch: node.group.GetCommitted().GetEpoch(), Lsn: lsn})
	_ = s.checkPoint(node, position(p), s.model.at(p)) // not every position is a point
}

func (s *site) checkPoint(node *host, at string, want []content) error {
	got, err := s.readPoint(node, at, "")
	if err != nil {
		return fmt.Errorf("read point %s at %s: %w", at, node.name, err)
	}
	s.comparePoint(node, at, got, want)
	return nil
}

func (s *site) comparePoint(node *host, at string, got content, want []content) {
	if len(want) == 0 {
		fail("wrong point", "point %s at %s belongs to no cut", at, node.name)
	}
	if !got.matchesAny(want, s.model.doubt) {
		fail("wrong point", "point %s at %s has %v\nbut production had %v", at, node.name, got, want[len(want)-1])
	}
}

// settle waits until the secondary has all that the source has written, and reports whether it has.
func (s *site) settle(limit time.Duration) bool {
	for end := time.Now().Add(limit); ; time.Sleep(250 * time.Millisecond) {
		if caughtUp(s.refresh(s.source())) && s.capturedSince(end.Add(-limit)) {
			return true
		}
		if time.Now().After(end) {
			return false
		}
	}
}

func caughtUp(g *adminv1.Group) bool {
	copying := g.GetCopy() != nil && !g.Copy.GetComplete() || g.GetDelays().GetAddingDisks() > 0
	return g.GetState() == states.Protected && !copying && position(g.GetCommitted()) == position(g.GetHead())
}

// normal reports whether health is Normal, but for leftovers that wait for an operator to drop them
// and times in the future, which pass.
func normal(g *adminv1.Group) bool {
	matters := func(r *adminv1.HealthReason) bool {
		return !slices.Contains([]string{"unstored-writes", "test-damaged", "times"}, r.GetCode())
	}
	return g.GetHealth() != nil && !slices.ContainsFunc(g.Health.GetReasons(), matters)
}

// checkAfterVerification waits for one period of verification without mishaps. Then a site that
// says Normal must have equal copies and readable points, and there must be one writer at most.
func (s *site) checkAfterVerification() {
	s.endMishaps()
	if s.model.silent {
		s.redoubt(s.source(), "group", "set", group, "verify.every="+verifyPeriod.String())
	}
	time.Sleep(verifyPeriod + 15*time.Second)
	s.checkProduction()
	s.checkOneWriter()
	node := s.answeringNode()
	if node == nil || !normal(node.group) || !normal(s.source().group) {
		return
	}
	if err := s.checkPoints(node); err != nil && !errors.Is(err, redoubt.ErrUnavailable) {
		fail("unreadable point", "both sites say Normal, but: %v", err)
	}
	for _, h := range s.writers() {
		served, err := s.readServed(h, h.group.Disks)
		if err != nil {
			fail("unreadable production", "both sites say Normal, but: %v", err)
		}
		newest, err := s.readPoint(node, "latest", "")
		if err != nil {
			fail("unreadable point", "both sites say Normal, but the newest point cannot be read: %v", err)
		}
		for name := range served {
			if newest[name] == nil || !served.matches(newest, 0) {
				fail("unequal copies", "both sites say Normal, but %s serves %v\nand the newest point has %v", h.name, served, newest)
			}
		}
	}
}

// writers returns the hosts that took writes at their last status.
func (s *site) writers() []*host {
	return slices.DeleteFunc(s.named("all"), func(h *host) bool { return !writable(h.group) })
}

// checkOneWriter is for a site whose hosts have been in contact for a while.
func (s *site) checkOneWriter() {
	// A source whose disks or journal have failed answers each write with an error, whatever its role.
	writers := slices.DeleteFunc(s.writers(), func(h *host) bool {
		failed := hinted(h.group, "repair the disk or the file system, then restart redoubtd") ||
			hinted(h.group, "check the disk and the kernel log, then restart redoubtd")
		return h == s.source() && failed
	})
	if len(writers) < 2 {
		return
	}
	// docs/emergency/primary-lost.md: a secondary that is restored to a time when it had production serves
	// the disks again, and both sites are Critical.
	quiet := slices.ContainsFunc(writers, func(h *host) bool { return h.group.GetHealth().GetLevel() != admin.HealthCritical })
	if quiet || !s.model.secondaryRestored {
		fail("two writers", "%s and %s both take writes\n%s", writers[0].name, writers[1].name, s.describe())
	}
}

// describe returns the state and the health of the group at each host, as of the last status.
func (s *site) describe() string {
	var b strings.Builder
	for _, h := range s.named("all") {
		if h.exit != nil {
			fmt.Fprintf(&b, "%s: ended: %v (hint: %s)\n", h.name, h.exit, redoubt.Hint(h.exit))
		}
		if g := h.group; g != nil {
			fmt.Fprintf(&b, "%s: %s, head %s, committed %s\n", h.name, g.GetState(), position(g.GetHead()), position(g.GetCommitted()))
			for _, r := range g.GetHealth().GetReasons() {
				fmt.Fprintf(&b, "    %s: %s (hint: %s)\n", r.GetCode(), r.GetText(), r.GetHint())
			}
		}
	}
	return b.String()
}
