package service

import (
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/relay/report"
	"github.com/redoubt-dr/redoubt/internal/site/states"
	"github.com/redoubt-dr/redoubt/source"
)

// way is what the host knows by itself of a group's way over relays: of the legs, the first.
func (s *primary) way(st source.Status, g *adminv1.Group) *adminv1.Way {
	r := st.Relaying
	if r == nil || st.Role.Mode != source.ModeWriter {
		return nil
	}
	out := &adminv1.Way{SafeAt: "secondary", RelayCopies: uint32(max(1, r.Copies))}
	if r.Safe {
		out.SafeAt = "relay"
	}
	for _, x := range r.Relays {
		use := &adminv1.RelayUse{Name: x.Name, InUse: x.InUse, Full: x.Connected && x.Full, Lost: x.Connected && x.Lost}
		use.Error = errorText(x.Err)
		if out.Relays = append(out.Relays, use); x.InUse && out.Legs == nil {
			out.Legs = []*adminv1.Leg{{From: g.Source, To: x.Name, Connected: x.Connected, LagSeconds: legLag(r.HeldAt)}}
		}
	}
	if out.Legs == nil {
		out.Legs = []*adminv1.Leg{report.Direct(g)}
		out.Legs[0].BytesPerSecond = s.meter.Rate(g.Id, g.GetLink().GetWireBytes(), time.Now())
	}
	if e := r.Entrusted; e.UpTo > e.After {
		out.Entrusted = &adminv1.Entrusted{UpToLsn: uint64(e.UpTo), Writes: uint64(e.UpTo - e.After), Bytes: uint64(e.Bytes), Since: stamp(e.Since), AwaitedUntil: stamp(r.WaitsUntil)}
	}
	return out
}

// DescribeWays returns what this host reports, by group.
func (s *status) DescribeWays() map[string]*adminv1.Way {
	out := map[string]*adminv1.Way{}
	for _, g := range s.primary.groups("") {
		if g.Way != nil {
			out[g.Id] = g.Way
		}
	}
	return out
}

// traceWays completes the ways of groups with what others have reported.
func (s *relays) traceWays(groups []*adminv1.Group) {
	for _, g := range groups {
		if g.Role == states.RoleTarget {
			g.Way = s.board.AtSite(g)
		} else if g.Way != nil {
			s.board.AtHost(g)
		}
	}
}

// leftAtRelays warns of the writes that the production disks will lack after an unplanned failover.
func (s *failovers) leftAtRelays(id redoubt.GroupID) (warnings []string) {
	c, _ := s.target.Node.Catalog().Group(id)
	g := &adminv1.Group{Id: string(id), Uuid: c.UUID, Epoch: uint64(c.Epoch), Source: c.Source, Writer: c.Writer, Committed: admin.FromPosition(c.Committed)}
	_, _, contact := s.target.Store.Head(id)
	g.Link = &adminv1.Link{Connected: time.Since(contact) < contactFresh, LastContact: stamp(contact)}
	g.Way = s.board.AtSite(g)
	for _, left := range admin.LeftAtRelays(g) {
		warnings = append(warnings, left+"; they are saved as a branch when the relay delivers them, but only a failover with --wait-for-relay puts them on the production disks")
	}
	return warnings
}
