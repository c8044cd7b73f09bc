package service

// This file connects the daemon to package reporting, which describes the protocol.

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/errtext"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/rpc"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/monitor/events"
	"github.com/redoubt-dr/redoubt/internal/site/health"
	"github.com/redoubt-dr/redoubt/internal/site/health/healthpb"
	"github.com/redoubt-dr/redoubt/internal/site/health/reporting"
	"github.com/redoubt-dr/redoubt/internal/site/states"
)

// ReportHealth sends the reasons of a host, relay or runner to its site until ctx is done.
func (s *status) ReportHealth(ctx context.Context, site rpc.CallFunc) {
	s.health.sender.Run(ctx, site, func() reporting.Report {
		r := s.assessGroups(s.primary.groups(""))
		// The site judges a relay by the figures that it reports, and a node reports for itself.
		if s.secondary.target == nil {
			r.Own = healthpb.Reasons(slices.Concat(s.health.siteHealth(nil).Reasons, s.alerts.view.Health()))
			// The site finds these groups itself, and shows the reason with each.
			r.Own = slices.DeleteFunc(r.Own, func(r health.Reason) bool { return r.Is(health.GroupWaiting) })
		}
		return r
	})
}

// assessGroups returns what this daemon itself finds wrong with the groups.
func (s *status) assessGroups(groups []*adminv1.Group) reporting.Report {
	s.relays.traceWays(groups)
	relays := s.relays.listRelays(groups, "")
	r := reporting.Report{Groups: map[string]reporting.GroupReport{}}
	for _, g := range groups {
		r.Groups[g.Id] = reporting.GroupReport{Reasons: healthpb.Reasons(s.health.groupHealth(g, relays, nil).Reasons)}
	}
	return r
}

// catalogGroup looks up a group for the board.
func (s *assessor) catalogGroup(name string) (reporting.Group, bool) {
	g, ok := s.target.Node.Catalog().Group(redoubt.GroupID(name))
	return reporting.Group{Host: g.Source, UUID: g.UUID, State: g.State.String(), Epoch: uint64(g.Epoch)}, ok
}

// receiveReport serves reporting.Method.
func (s *assessor) receiveReport(_ context.Context, peer pki.Identity, r reporting.Report) (struct{}, error) {
	role := map[pki.Role]string{pki.RoleRelay: reporting.Relay, pki.RoleRunner: reporting.Runner}[peer.Role]
	s.reported.Post(reporting.Daemon{Role: cmp.Or(role, reporting.Host), Name: peer.Name}, r)
	return struct{}{}, nil
}

// exchangeHealth regularly assesses this node and fetches the reports of the others, until ctx is
// done. It offers each of its own reports to rounds.
func (s *Service) exchangeHealth(ctx context.Context, rounds chan<- reporting.Report) {
	defer close(rounds)
	h := s.status.health
	for wait := time.Duration(0); uptime.Sleep(ctx, wait) == nil; {
		ask, cancel := context.WithTimeout(ctx, writerPatience)
		summaries, _ := askOthers[reporting.Summary](ask, s.eventLog, methodHealth, struct{}{})
		cancel()
		for node, summary := range summaries {
			h.reported.Merge(node, summary)
		}
		groups := h.groups("")
		h.reported.Forget(h.neededDaemons(groups))
		own := s.status.assessGroups(groups)
		// A node without a quorum alerts by itself, and to the others it is away. Pings show that it is exhausted.
		own.Own = slices.DeleteFunc(healthpb.Reasons(h.siteHealth(nil).Reasons), func(r health.Reason) bool {
			return r.Is(health.NoQuorum) || r.Is(health.Exhausted) && h.target.Node.Exhausted(redoubt.NodeID(h.node.Name))
		})
		own.Own = append(own.Own, h.planHealth.ofChecks()...)
		h.reported.SetOwn(own)
		select {
		case rounds <- own:
		default:
		}
		wait = uptime.UntilTick(reporting.Interval(len(groups)))
	}
}

// neededDaemons returns the nodes, and the hosts that serve a protected group.
func (s *assessor) neededDaemons(groups []*adminv1.Group) map[reporting.Daemon]bool {
	needed := map[reporting.Daemon]bool{}
	for _, n := range s.target.Node.Catalog().Nodes() {
		needed[reporting.Daemon{Role: reporting.Node, Name: string(n.ID)}] = n.State.Member()
	}
	for _, g := range groups {
		if servedByHost(g) {
			needed[reporting.Daemon{Role: reporting.Host, Name: g.Source}] = true
		}
	}
	return needed
}

func servedByHost(g *adminv1.Group) bool {
	return g.Writer == catalog.SourceWriter(g.Source) && g.State != states.Unprotected
}

func (s *assessor) lastReport(g *adminv1.Group) time.Time {
	return s.reported.Heard(reporting.Daemon{Role: reporting.Host, Name: g.Source})
}

// lastContact returns when a group's host last reported or replicated, or the zero time.
func (s *assessor) lastContact(g *adminv1.Group) time.Time {
	contact := s.lastReport(g)
	if stream := g.GetLink().GetLastContact(); stream != nil && stream.AsTime().After(contact) {
		return stream.AsTime()
	}
	return contact
}

// withLostHost adds to a group's health that the host that serves it is out of contact, if it is.
func (s *assessor) withLostHost(h *adminv1.Health, g *adminv1.Group) *adminv1.Health {
	// A node without a quorum may be the one that is cut off.
	if !servedByHost(g) || g.GetLink().GetConnected() || s.target.Node.Quorum().Lost {
		return h
	}
	contact := s.lastContact(g)
	// Without a report, only a group that should be replicating shows that its host is missing.
	expected := !s.lastReport(g).IsZero() || g.Link != nil && g.State == states.Protected
	if _, started := s.downtime(g.Id); time.Since(started).Abs() < reporting.SilenceLimit {
		return h // Its first report may not have reached this node yet.
	}
	var all []health.Reason
	if contact.IsZero() { // All nodes have restarted, so only the log knows of an earlier loss.
		all, contact = s.logged(g, func(r health.Reason) bool { return r.Is(health.HostLost) }), s.node.Started
	}
	newest := cmp.Or(g.GetCapture().GetNewestStored(), g.GetGap().GetSince(), g.CommittedTime)
	switch id := redoubt.GroupID(g.Id); {
	case len(all) > 0:
	case !expected || time.Since(contact) < reporting.SilenceLimit:
		return h
	case newest == nil || g.State == states.InitialSync:
		all = append(all, health.HostLostWithoutPoint.For(id, g.Source, contact))
	default:
		all = append(all, health.HostLost.For(id, g.Source, contact, newest.AsTime()))
	}
	for _, r := range allReasons(h) {
		if r.Is(health.Machine, health.SnapshotFailed, health.SnapshotPostponed) { // These come from the host.
			r = r.Stale(contact)
		}
		all = append(all, r)
	}
	return join(nil, all)
}

// logged returns the chosen reasons of those that the event log last recorded for a group.
func (s *assessor) logged(g *adminv1.Group, chosen func(health.Reason) bool) []health.Reason {
	return slices.DeleteFunc(events.RecordedReasons(s.target.Node.Catalog(), "group/"+g.Id), func(r health.Reason) bool { return !chosen(r) })
}

// restartGrace is how long a restarted node may take to get the reports of the other daemons.
const restartGrace = 15 * time.Second

// join returns h with more reasons.
func join(h *adminv1.Health, more []health.Reason) *adminv1.Health {
	return admin.JoinHealth(h, &adminv1.Health{Reasons: healthpb.Messages(more...)})
}

// shownHealth returns the whole health of a group: what this daemon finds, what the
// group inherits from site, and what other daemons report.
func (s *assessor) shownHealth(g *adminv1.Group, relays []*adminv1.Relay, site *adminv1.Health) *adminv1.Health {
	h := s.groupHealth(g, relays, s.inherited(g, site))
	if g.Role != states.RoleTarget {
		return h
	}
	more := s.reportedOf(g.Id, healthpb.Reasons(h.Reasons))
	if len(more) == 0 && time.Since(s.node.Started) < restartGrace {
		for _, r := range s.logged(g, func(r health.Reason) bool { return r.ReportedBy != "" && r.Level == health.Critical }) {
			more = append(more, r.Stale(s.node.Started))
		}
	}
	return join(h, more)
}

// otherDaemons returns the reasons of the site's other daemons, by their object in the event log.
func (s *status) otherDaemons() map[string][]health.Reason {
	all := map[string][]health.Reason{}
	if s.secondary.target == nil {
		return all
	}
	for _, relay := range s.relays.listRelays(nil, "") {
		reasons := healthpb.Reasons(relay.Health.Reasons)
		for i := range reasons {
			reasons[i].ReportedBy = relay.Name
		}
		all["relay/"+relay.Name] = reasons
	}
	for from, reasons := range s.health.reported.OfDaemons() {
		if from.Role == reporting.Runner {
			from.Role = reporting.Host
		}
		object := from.Role + "/" + from.Name
		all[object] = append(all[object], reasons...)
	}
	return all
}

// siteUnreachable reports a protected host that has lost all contact with its site.
func (s *assessor) siteUnreachable(groups []*adminv1.Group) []health.Reason {
	err := s.sender.Unreachable()
	direct := func(g *adminv1.Group) bool { return g.GetLink().GetConnected() && len(g.GetWay().GetRelays()) == 0 }
	isCopy := func(g *adminv1.Group) bool { return g.State == states.Copy } // which must not contact the site
	if err == nil || s.source == nil || slices.ContainsFunc(groups, direct) || slices.ContainsFunc(groups, isCopy) {
		return nil
	}
	return []health.Reason{health.SiteUnreachable.New(errtext.Describe(err))}
}
