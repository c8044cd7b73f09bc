package service

import (
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/server"
	"github.com/redoubt-dr/redoubt/internal/server/agent"
	"github.com/redoubt-dr/redoubt/internal/server/register"
	"github.com/redoubt-dr/redoubt/internal/site/health"
	"github.com/redoubt-dr/redoubt/internal/site/health/reporting"
	"github.com/redoubt-dr/redoubt/internal/site/states"
)

// downtime returns what this node knows of the announced shutdown of a group's server: see register.Downtime.
func (s *secondary) downtime(id string) (_ *server.Downtime, started time.Time) {
	c := s.target.Node.Catalog()
	g, ok := c.Group(redoubt.GroupID(id))
	if !ok || g.State.String() == states.Unprotected {
		return nil, started
	}
	return register.Downtime(c, &g, s.target.Policies.ShutdownGrace)
}

// withDowntime replaces the reasons that an announced shutdown explains by one that describes it.
func (s *assessor) withDowntime(h *adminv1.Health, g *adminv1.Group) *adminv1.Health {
	var d *server.Downtime
	inContact := true
	if g.GetRole() == states.RoleTarget {
		if d, _ = s.downtime(g.Id); d != nil && !s.target.Node.Quorum().Lost {
			inContact = time.Since(s.lastContact(g)) < reporting.SilenceLimit
		}
	} else if sg := protectedHere(s.source, redoubt.GroupID(g.GetId())); sg != nil {
		if a, ok := sg.Tenant().(*agent.Agent); ok {
			d = a.Downtime()
		}
	}
	if d == nil {
		return h
	}
	all := allReasons(h)
	var why health.Reason
	switch lost := slices.ContainsFunc(all, func(r health.Reason) bool { return r.Is(health.HostLost) }); {
	case d.Running && d.Left > 0 && !lost:
		why = health.ServerRestarted.New(g.Source, d.Since)
	case !d.Running && d.Left > 0 && d.Complete:
		why = health.ServerOff.New(g.Source, d.Since, time.Now().Add(d.Left).Round(time.Second))
	case !d.Running && d.Left > 0:
		why = health.ServerOffIncomplete.New(g.Source, d.Since, time.Now().Add(d.Left).Round(time.Second))
	case d.Complete && !inContact:
		why = health.ServerStaysOff.For(redoubt.GroupID(g.Id), g.Source, d.Since)
	default:
		return h
	}
	return join(nil, append([]health.Reason{why}, withoutExplained(all, d)...))
}

// withoutExplained removes the reasons that every reboot causes. A server loses its journal in each.
func withoutExplained(all []health.Reason, d *server.Downtime) []health.Reason {
	return slices.DeleteFunc(all, func(r health.Reason) bool {
		return r.Is(health.HostLost, health.Silent, health.ResyncRequired, health.RelayCopies) ||
			d.Excused && r.Is(health.Lag, health.Gap, health.Resyncing, health.SnapshotPostponed)
	})
}

// reportedOf returns what a group's host and the other nodes add to its known reasons. They may not
// know of a shutdown yet.
func (s *assessor) reportedOf(group string, known []health.Reason) []health.Reason {
	more := s.reported.OfGroup(group, known)
	if len(more) > 0 {
		if d, _ := s.downtime(group); d != nil && (d.Left > 0 || d.Complete) {
			return withoutExplained(more, d)
		}
	}
	return more
}
