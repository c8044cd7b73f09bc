package service

import (
	"context"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/version"
	"github.com/redoubt-dr/redoubt/internal/site/health/healthpb"
	"github.com/redoubt-dr/redoubt/internal/site/states"
)

// status says what this node knows: itself, its groups, the cluster, the disks that it
// serves.
type status struct {
	node      Node
	primary   *primary
	secondary *secondary
	peers     *peers
	health    *assessor
	relays    *relays
	alerts    *alerts
	requests  *heldRequests
}

// GetStatus describes this node and what it knows. For a client, or a group that is named,
// it also says how far the reverse replication of another node is.
func (s *status) GetStatus(ctx context.Context, r *adminv1.GetStatusRequest) (*adminv1.GetStatusResponse, error) {
	return s.describe(r, func(groups []*adminv1.Group) {
		if _, client := admin.PeerFrom(ctx); client || r.GetGroup() != "" {
			s.addReverse(ctx, groups, r.GetGroup())
		}
	})
}

// describe returns the status. addReverse may complete the groups before their health is assessed.
func (s *status) describe(r *adminv1.GetStatusRequest, addReverse func([]*adminv1.Group)) (*adminv1.GetStatusResponse, error) {
	out := &adminv1.GetStatusResponse{Node: &adminv1.NodeInfo{
		Name: s.node.Name, Roles: s.node.Roles, Version: version.String(), Started: timestamppb.New(s.node.Started),
		Now: timestamppb.Now(), Advertise: s.node.Advertise,
	}}
	want := redoubt.GroupID(r.GetGroup())
	outdated := s.secondary.catchingUp() // first, because the catalog may catch up while it is read
	out.Groups = slices.Concat(s.primary.groups(want), s.secondary.groups(want))
	if t := s.secondary.target; t != nil {
		out.Cluster, out.Healing = s.secondary.clusterNodes(), healing(t.Store)
		out.SiteId = t.Node.Catalog().Cluster()
		out.Operations = s.secondary.operations(catalog.OperationFilter{Group: want, UnderWay: true})
	}
	out.Node.Health, out.Node.Certificates = join(s.health.siteHealth(out.Cluster), outdated), s.health.certificates()
	s.relays.traceWays(out.Groups)
	out.Relays = s.relays.listRelays(out.Groups, r.GetGroup())
	addReverse(out.Groups)
	for _, g := range out.Groups {
		g.Health = s.health.shownHealth(g, out.Relays, out.Node.Health)
	}
	// The groups do not inherit the reasons that follow.
	more := slices.Concat(s.health.siteUnreachable(out.Groups), s.health.planHealth.ofPlans(), s.health.planHealth.ofChecks())
	others := s.otherDaemons()
	for _, object := range slices.Sorted(maps.Keys(others)) {
		more = append(more, others[object]...)
	}
	for _, relay := range out.Relays {
		if all := others["relay/"+relay.Name]; len(all) > 0 && !relay.Silent {
			relay.Health = join(nil, all)
		}
	}
	out.Node.Health = join(out.Node.Health, more)
	out.Node.Health = admin.JoinHealth(out.Node.Health, &adminv1.Health{Reasons: s.alerts.view.Health()})
	out.Node.Health = admin.JoinHealth(out.Node.Health, s.secondary.target.archiveHealth())
	out.Node.Health.Notices = append(out.Node.Health.Notices, healthpb.Messages(s.requests.requestNotices(r.GetGroup())...)...)
	out.Node.Health.Notices = append(out.Node.Health.Notices, healthpb.Messages(s.requests.heldNotices(r.GetGroup())...)...)
	spooled := false
	if s.node.Relay != nil {
		out.Node.Health, spooled = admin.JoinHealth(out.Node.Health, out.Relays[0].Health), len(out.Relays[0].Spools) > 0
	}
	if want != "" && len(out.Groups) == 0 && !spooled {
		return nil, noGroup(want)
	}
	return out, nil
}

// ListExports lists the disks that this node serves.
func (s *status) ListExports(_ context.Context, r *adminv1.ListExportsRequest) (*adminv1.ListExportsResponse, error) {
	want := redoubt.GroupID(r.GetGroup())
	if g := protectedHere(s.primary.source, want); g != nil && r.GetReadDisks() {
		if err := g.TryRead(); err != nil {
			return nil, err
		}
		releaseRescue(g)
	}
	atNode := s.secondary.exports(want)
	if r.GetForwarded() {
		atNode = s.secondary.withForwarded(atNode, want)
	}
	return &adminv1.ListExportsResponse{Exports: slices.Concat(s.primary.exports(want), atNode)}, nil
}

// addReverse fills in the reverse replication that other nodes run, asking each of them once.
func (s *status) addReverse(ctx context.Context, groups []*adminv1.Group, only string) {
	byWriter := map[string]map[string]*adminv1.Reverse{}
	for _, g := range groups {
		if worthAsking := only != "" || g.State == states.ReverseReplicating; g.Role != states.RoleTarget || g.Reverse != nil || !worthAsking {
			continue
		}
		if _, asked := byWriter[g.Writer]; !asked {
			byWriter[g.Writer] = s.reverseAtWriter(ctx, g.Id, only)
		}
		g.Reverse = byWriter[g.Writer][g.Id]
	}
}

// reverseAtWriter asks the other node that serves a group's production disks for the progress of
// reverse replication, by group: of the group named only, or of all if only is empty.
func (s *status) reverseAtWriter(ctx context.Context, group, only string) map[string]*adminv1.Reverse {
	c, err := s.peers.writer(ctx, redoubt.GroupID(group))
	if c == nil || err != nil {
		return nil
	}
	r, err := callOnce(ctx, c, writerPatience, client.GetStatus, &adminv1.GetStatusRequest{Group: only})
	if err != nil {
		s.node.Logger.Debug("cannot get the progress of reverse replication from the node that serves the failed-over disks", "group", group, "err", err)
	}
	out := map[string]*adminv1.Reverse{}
	for _, g := range r.GetGroups() {
		if g.GetReverse() != nil {
			out[g.Id] = g.Reverse
		}
	}
	return out
}

// writerPatience bounds a question to the node that has production, for a status.
const writerPatience = 3 * time.Second
