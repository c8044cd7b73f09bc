package simulator

import (
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

// lockSlack allows for a point that was locked a few ticks before the simulator saw it.
const lockSlack = 5 * time.Second

// A promise says that a locked point stays until a time of the simulator's own clock.
type promise struct {
	until time.Time
	at    *adminv1.Position
}

// checkLock fails if a point is gone or has changed before its lock promised. The newest point of a
// firm lock must stay for the lock's whole period, because the moves lock only one tier.
func (s *site) checkLock(node *host) {
	m := &s.model
	maps.DeleteFunc(m.promises, func(_ string, p promise) bool { return m.secondaryRestored || time.Until(p.until) < 2*writeTimeout })
	if m.secondaryRestored || len(m.promises) == 0 && node.group.GetRetention().GetLock() == nil {
		return // no lock protects against restoring the nodes from a backup
	}
	r, err := ask(s, node, (*admin.Client).GetRetention, &adminv1.GetRetentionRequest{Group: group, ListLockedPoints: true})
	if err != nil || reason(node.group, "no-majority") != nil {
		return // without a quorum, the node may not know the newest points
	}
	if names := slices.Sorted(maps.Keys(m.promises)); len(names) > 0 {
		for _, name := range []string{names[0], pick(s, names)} {
			p := m.promises[name]
			if err := s.checkPoint(node, name, m.at(p.at)); errors.Is(err, redoubt.ErrNotFound) {
				fail("broken lock", "point %s was locked for another %s, but: %v", name, time.Until(p.until).Round(time.Second), err)
			}
		}
	}
	l := r.GetLock()
	if len(l.GetLockedPoints()) == 0 || l.GraceLeft != nil || l.DeletableIn != nil {
		return
	}
	name := l.LockedPoints[len(l.LockedPoints)-1]
	at, err := redoubt.ParsePosition(name)
	must(err)
	m.promises[name] = promise{until: time.Now().Add(l.Period.AsDuration() - lockSlack), at: admin.FromPosition(at)}
}

// dropExpectedAlarm removes a warning that is right after the catalog alone was restored: the nodes
// then have locked writes that it lacks, and cannot tell that from an attack.
func (s *site) dropExpectedAlarm(g *adminv1.Group) {
	if s.model.catalogRestored && g.GetHealth() != nil {
		g.Health.Reasons = slices.DeleteFunc(g.Health.Reasons, func(r *adminv1.HealthReason) bool {
			return r.GetCode() == "retention" && strings.Contains(r.GetText(), "the catalog has dropped writes")
		})
	}
}

// outwaitLock unprotects a locked group and waits until its points can be deleted.
func (s *site) outwaitLock(node *host) {
	if l := node.group.GetRetention().GetLock(); l != nil && s.operate(node.name, []string{"group", "unprotect", group}) {
		time.Sleep(l.Period.AsDuration() + lockSlack)
	}
}
