package service

import (
	"cmp"
	"errors"
	"os"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/site/document"
	"github.com/redoubt-dr/redoubt/internal/site/health"
	"github.com/redoubt-dr/redoubt/internal/site/health/healthpb"
	"github.com/redoubt-dr/redoubt/internal/site/health/reporting"
	"github.com/redoubt-dr/redoubt/internal/site/states"
	"github.com/redoubt-dr/redoubt/ship"
	"github.com/redoubt-dr/redoubt/source"
	"github.com/redoubt-dr/redoubt/target"
	"github.com/redoubt-dr/redoubt/target/export"
	"github.com/redoubt-dr/redoubt/timeline"
)

// assessor says how well this node, its site and its groups are, and why not better.
type assessor struct {
	*secondary
	source   Source // nil without the role
	peers    *peers
	troubles troubles

	planHealth *planHealth
	documents  document.Checker
	reach      reachability
	reported   *reporting.Board // used on nodes
	sender     reporting.Sender // used on all other daemons, and on nodes that protect disks
}

// Certificates are the reasons to worry that lie in certificates and keys.
func (s *assessor) Certificates() []*adminv1.HealthReason {
	return admin.SiteHealth(s.identity()).Reasons
}

// identity is what the health of a node depends on that is about its certificates.
func (s *assessor) identity() admin.Site {
	site := admin.Site{Now: time.Now(), Certificates: s.certificates()}
	if s.node.Credentials != nil {
		site.OpenKey = s.node.Credentials.OpenKey()
	}
	return site
}

func (s *assessor) certificates() (out []*adminv1.Certificate) {
	if s.node.Credentials == nil {
		return nil
	}
	all := s.node.Credentials.Expiries()
	if s.target != nil && s.target.Registrar != nil {
		seen := map[string]bool{}
		for _, x := range all {
			seen[x.Holder] = true
		}
		all = append(all, slices.DeleteFunc(s.target.Registrar.Expiries(), func(x pki.Expiry) bool { return seen[x.Holder] })...)
	}
	for _, x := range all {
		out = append(out, &adminv1.Certificate{Holder: x.Holder, Kind: string(x.Kind), Expires: timestamppb.New(x.Ends)})
	}
	return out
}

// siteHealth says how well this node, and the secondary if it belongs to it, can
// do their part for every group.
func (s *assessor) siteHealth(nodes []*adminv1.ClusterNode) *adminv1.Health {
	site := s.identity()
	site.Nodes = nodes
	if s.node.Groups != nil {
		site.Unlisted = s.node.Groups.Trouble()
		site.Leftovers = s.node.Groups.Host().Leftovers()
	}
	var others []health.Reason
	if s.node.Member != nil {
		for _, err := range s.node.Member.Trouble() {
			others = append(others, health.HostCluster.New(err))
		}
	}
	if s.target != nil {
		site.Founding, site.Revoked = s.target.Node.Founding(), s.target.revokedNodes()
		others = slices.Concat(others, s.unstoredWithoutGroup(), s.target.missingKeys(), s.maintenance(), s.target.failoverRoom(), s.target.Guests.Health(), s.target.unmatchedPolicies())
		for _, n := range nodes {
			others = append(others, s.target.nodeFailure(n, nodes)...)
			if !n.Self && s.target.Node.Exhausted(redoubt.NodeID(n.Id)) { // Its own report may need a new connection.
				others = append(others, health.NodeExhausted.New(n.Id))
			}
		}
		site.Documents = s.documents.Errors(s.target.Node.Catalog())
		if q := s.target.Node.Quorum(); q.Lost {
			site.NoMajority = q.Leaderless
			for _, n := range q.Silent {
				site.Silent = append(site.Silent, string(n))
			}
		}
	}
	site.Others = healthpb.Messages(slices.Concat(others, s.refusedPeers(), s.exhausted(), s.waitingHere(), s.simulated(""))...)
	return s.held.adviseOnHealth(admin.SiteHealth(site), "")
}

// catchingUp returns a warning while this node's catalog may be stale. The warning appears only in
// this node's own status. It is not sent to other daemons, so a normal restart raises no alert.
func (s *secondary) catchingUp() []health.Reason {
	if s.target == nil || !s.target.Node.CatchingUp() || s.target.Node.Quorum().Lost {
		return nil
	}
	return []health.Reason{health.CatchingUp.New(s.node.Name)}
}

// timeToMakeRoom is how long before the nodes are full that health warns, in addition to the delay of deletions.
const timeToMakeRoom = 7 * timeline.Day

// maintenance reports a late scrub, and space that will run out.
func (s *assessor) maintenance() (out []health.Reason) {
	if late := s.target.Store.ScrubLate(); late > 0 {
		out = append(out, health.ScrubLate.New(s.node.Name, timeline.FormatSpan(late.Truncate(timeline.Day))))
	}
	if left := s.target.Store.Retention().SpaceLeft(); left > 0 {
		if _, rules := s.held.requested(remedy{methods: freesSpace}); left < rules.Delay+timeToMakeRoom {
			out = append(out, health.SiteFillingUp.New(timeline.FormatSpan(max(left.Truncate(time.Hour), time.Hour))))
		}
	}
	return out
}

// exhausted reports that this daemon cannot open files.
func (s *assessor) exhausted() []health.Reason {
	f, err := os.Open(os.DevNull)
	if err == nil {
		_ = f.Close() // nothing was written
	} else if redoubt.IsExhausted(err) {
		return []health.Reason{health.Exhausted.New(s.node.Name, errors.Unwrap(err))}
	}
	return nil
}

func (s *assessor) simulated(id redoubt.GroupID) []health.Reason {
	if s.node.Problems == nil {
		return nil
	}
	return s.node.Problems(id)
}

// groupHealth returns what this daemon itself finds wrong with a group, together with the reasons in more.
func (s *assessor) groupHealth(g *adminv1.Group, relays []*adminv1.Relay, more []health.Reason) *adminv1.Health {
	id := redoubt.GroupID(g.GetId())
	b, first := admin.Beside{WriterDown: s.peers.silentWriter(g.GetWriter())}, append(s.writerConflicts(g), s.simulated(id)...)
	if g.GetRole() == states.RoleTarget {
		first = append(s.target.suspicionReasons(id), first...)
		first = append(s.waitingRequests(id), first...)
		b.Unreadable, b.WayOut = s.unreadable(id)
		if b.WriterDown != "" {
			b.WriterRemoved, b.NoQuorum = s.target.wasRemoved(b.WriterDown), s.target.Node.Quorum().Lost
		}
		more = slices.Concat(more, s.target.detectionReasons(id), s.waitingForHost(g), s.leftovers(id), s.noNewPoints(id), s.healing(id), s.unfit(id), s.lostRunner(id), missingStandby(g), s.weakStandby(id),
			fromTroubles(s.target.Store.Clocks(id)), fromTroubles(s.target.Store.Share(id)), s.unreachable(id), s.target.Guests.GroupHealth(id), s.target.Shares.Health(id), s.secondProductionWriter(id))
		if known, ok := s.target.Node.Catalog().Group(id); ok {
			more = append(more, refusedClients(s.node.Name, id, s.target.Exports.RefusedNames(known))...)
		}
	} else if sg := protectedHere(s.source, id); sg != nil {
		if g.GetReadOnly() && onlyLeaseExpired(sg.Status()) {
			first = append(first, health.LeaseExpired.New(leaseExpired))
		}
		for _, p := range sg.ImageProblems() {
			first = append(first, health.Reason{Level: health.Critical, Code: p.Code, Text: p.Text, Hint: p.Hint})
		}
		if dir, full := sg.JournalCannotGrow(); full {
			first = append(first, health.JournalNoRoom.New(dir))
		}
		more = slices.Concat(more, s.node.Shares.Health(sg), secondWriter(sg.WriterConflict()), refusedClients(s.node.Name, id, sg.RefusedNames()))
		r := sg.Role()
		b.Open, b.Replaced = sg.Open(), r.Replaced && r.Mode == source.ModeWriter
		b.Replica = r.Mode == source.ModeReplica
	}
	b.Source, b.Site = healthpb.Messages(first...), append(admin.WayHealth(g, relays).Reasons, healthpb.Messages(more...)...)
	h := s.held.adviseOnHealth(admin.Health(g, b), g.GetId())
	if g.GetRole() == states.RoleTarget {
		h = s.withLostHost(h, g)
	}
	return s.withDowntime(h, g)
}

// onlyLeaseExpired reports whether a host would accept writes if it could renew its lease.
func onlyLeaseExpired(st source.Status) bool {
	return st.LeaseOver && st.Stopped == nil && !st.Role.Moved
}

// inherited returns the reasons that a group shares with others. site is the health of this daemon.
func (s *assessor) inherited(g *adminv1.Group, site *adminv1.Health) []health.Reason {
	if g.GetRole() == states.RoleTarget {
		return allReasons(site)
	}
	// This daemon may be a node of another site than the one that it replicates to.
	out := healthpb.Reasons(s.Certificates())
	sg := protectedHere(s.source, redoubt.GroupID(g.GetId()))
	if sg == nil {
		return out
	}
	for _, r := range fromTroubles(sg.Troubles()) {
		if slices.ContainsFunc(out, func(x health.Reason) bool { return x.Code == r.Code && x.Text == r.Text }) {
			continue // both sides see each other's certificates
		}
		if r.Hint != "" && !r.Is(health.HostUnreachable) { // That hint is about this host.
			r.Hint = "at the secondary site: " + r.Hint
		}
		if heard := g.GetLink().GetLastContact(); heard != nil && s.sender.Unreachable() != nil {
			r = r.Stale(heard.AsTime())
		}
		out = append(out, r)
	}
	return out
}

// allReasons returns the reasons and the notices.
func allReasons(h *adminv1.Health) []health.Reason {
	return healthpb.Reasons(slices.Concat(h.GetReasons(), h.GetNotices()))
}

// unreadable says why the group's newest point cannot be opened here; empty if it can.
func (s *assessor) unreadable(id redoubt.GroupID) (why, wayOut string) {
	switch err := s.target.Store.Unreadable(id); {
	case errors.Is(err, redoubt.ErrCorrupt), redoubt.IsExhausted(err):
		return err.Error(), redoubt.Hint(err)
	case err != nil:
		return err.Error(), ""
	}
	return "", ""
}

// healing reports that the group's writer is to send lost data again, or why it does not. The host acts on this reason.
func (s *assessor) healing(id redoubt.GroupID) []health.Reason {
	c := s.target.Node.Catalog()
	g, ok := c.Group(id)
	if !ok || g.State.String() == states.Unprotected || !s.target.Store.NeedsHealing(id) {
		return nil
	}
	if states.Writer(g.Writer).IsNode() {
		if obstacle := export.ServingOf(c, g).CannotHeal; obstacle != "" {
			return []health.Reason{health.CannotHealFailedOver.New(obstacle)}
		}
		return []health.Reason{health.HealingFailedOver.New(g.Writer)}
	}
	if standing, _ := s.target.Store.Verified(&g); standing.CannotHeal != "" { // The node's health reports a document that cannot be read.
		return []health.Reason{health.CannotHeal.For(id, standing.CannotHeal)}
	}
	return []health.Reason{health.Healing.New(g.Writer)}
}

// noNewPoints reports a group whose newest recovery point is not its last stored write.
func (s *assessor) noNewPoints(id redoubt.GroupID) []health.Reason {
	if err := s.target.Store.NoNewPoints(id); err != nil {
		return []health.Reason{health.NoNewPoints.New(err)}
	}
	return nil
}

// writerConflicts reports the first problem with who writes the group: two hosts claim it, the
// secondary site accepts nothing from its host, or the sites disagree about the epoch.
func (s *assessor) writerConflicts(g *adminv1.Group) []health.Reason {
	if g.GetRole() == states.RoleTarget {
		return s.conflictsAtSite(g)
	}
	if sg := protectedHere(s.source, redoubt.GroupID(g.GetId())); sg != nil {
		return conflictsAtHost(sg)
	}
	return nil
}

func conflictsAtHost(g *source.Group) []health.Reason {
	st, blocked := g.Status(), g.Blocked()
	site := cmp.Or(st.Welcome, &ship.Welcome{})
	failedOver := states.Writer(site.Writer).IsNode()
	writesUnreplicated := st.Role.Mode == source.ModeWriter && st.Hold.State != "" // a host that replicates is refused instead
	switch forgotten := forgottenEpoch(g.Role(), site.Epoch, failedOver); {
	case site.Second != nil && (site.Second.Refused || st.Refused == nil): // a refused host no longer hears when its clone is gone
		return secondHost(st.ID, site.Second)
	case blocked != nil:
		return []health.Reason{health.Blocked.New(blocked)}
	case st.Refused != nil:
		return []health.Reason{health.Refused.New(st.Refused)}
	case st.Sender != nil && st.Sender.Damage != nil:
		return []health.Reason{health.JournalDamaged.For(st.ID, st.Sender.Damage.Error())}
	case failedOver && writesUnreplicated && st.Role.Epoch >= site.Epoch:
		return []health.Reason{health.TwoWritersAtHost.For(st.ID)}
	case forgotten != 0 && failedOver:
		return []health.Reason{health.AheadOfProduction.For(st.ID, forgotten)}
	case forgotten != 0 && site.State == states.InitialSync:
		return []health.Reason{health.NoWriterOrPoint.For(st.ID, forgotten)}
	case forgotten != 0:
		return []health.Reason{health.NoWriter.For(st.ID, forgotten)}
	}
	return nil
}

func (s *assessor) conflictsAtSite(g *adminv1.Group) []health.Reason {
	id := redoubt.GroupID(g.GetId())
	stored, exists := s.target.Node.Catalog().Group(id)
	if !exists {
		return nil
	}
	production, _ := s.target.Exports.Production(id)
	reverse := cmp.Or(production.Reverse, &export.ReverseStatus{})
	later, _ := errors.AsType[*ship.FencedError](reverse.LastError)
	switch second := s.target.Store.Second(&stored); {
	case second != nil:
		return secondHost(id, second)
	case reverse.Damage != nil:
		return []health.Reason{health.ProductionJournalDamaged.For(id, reverse.Damage.Error())}
	case s.target.Store.HostUnfenced(&stored):
		return []health.Reason{health.TwoWritersAtSite.For(id)}
	case later != nil && uint64(later.Welcome.Epoch) >= g.GetEpoch() && states.Writer(g.GetWriter()).IsNode():
		return []health.Reason{health.Outdated.New(later.Welcome.Epoch)}
	}
	return nil
}

func secondHost(id redoubt.GroupID, second *ship.Second) []health.Reason {
	return []health.Reason{health.SecondHost.New(second.Text()).WithHint(second.Hint(id))}
}

// forgottenEpoch returns the epoch that keeps a host from writing or following, if the secondary's
// epoch is an earlier one; otherwise 0.
func forgottenEpoch(r source.Role, secondary redoubt.Epoch, failedOver bool) redoubt.Epoch {
	known := r.Epoch
	if !failedOver { // production would replicate to it whatever has fenced it
		known = max(known, r.FencedBy.Current())
	}
	if r.Mode == source.ModeWriter || secondary == 0 || secondary >= known {
		return 0
	}
	return known
}

// troublesAge is for how long an answer of Troubles is good: every stream asks.
const troublesAge = time.Second

// troubles remembers what Troubles said last.
type troubles struct {
	mu   sync.Mutex
	at   time.Time
	last []ship.Trouble
}

// Troubles is what the sources that ship to this node are told of the secondary.
func (s *assessor) Troubles() []ship.Trouble {
	if s.target == nil {
		return nil
	}
	t := &s.troubles
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.at.IsZero() && time.Since(t.at) < troublesAge {
		return t.last
	}
	t.at, t.last = time.Now(), target.AsTroubles(allReasons(s.siteHealth(s.clusterNodes()))...)
	return t.last
}

// GroupTroubles is what the source of a group is told of its recovery points.
func (s *assessor) GroupTroubles(id redoubt.GroupID) []ship.Trouble {
	if s.target == nil {
		return nil
	}
	out := slices.Concat(s.noNewPoints(id), s.unreachable(id), s.healing(id))
	if g, ok := s.target.Node.Catalog().Group(id); ok {
		out = append(out, allReasons(admin.GrowthHealth(s.redundancy(g)))...)
	}
	why, wayOut := s.unreadable(id)
	for _, r := range allReasons(admin.RecoveryHealth(string(id), s.lastCheck(id), why, wayOut)) {
		r.Text = s.node.Name + " reports: " + r.Text
		out = append(out, r)
	}
	return target.AsTroubles(out...)
}

// fromTroubles is the inverse of target.AsTroubles.
func fromTroubles(all []ship.Trouble) (out []health.Reason) {
	for _, t := range all {
		r := health.Reason{Level: health.Warning, Code: t.Code, Text: t.Text, Hint: t.Hint}
		if t.Notice {
			r.Level = health.Notice
		}
		out = append(out, r.CriticalIf(t.Critical))
	}
	return out
}
