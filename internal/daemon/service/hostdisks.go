package service

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/site/states"
)

// hostLimit is how long a node waits for a host to list its disks, and to connect to a host that a
// request names. A request to all hosts uses the shorter connectLimit.
const hostLimit = 20 * time.Second

// hostDisks lists the disks and groups that hosts let the secondary site manage.
type hostDisks struct{ *roles }

// ListHostDisks describes this host or, at a node, the site's hosts.
func (s *hostDisks) ListHostDisks(ctx context.Context, r *adminv1.ListHostDisksRequest) (_ *adminv1.ListHostDisksResponse, err error) {
	if s.target == nil || s.source != nil && r.GetHost() == s.node.Name {
		if err := checkIsHost(s.node.Name, r.GetHost()); err != nil {
			return nil, err
		}
		return &adminv1.ListHostDisksResponse{Hosts: []*adminv1.HostDisks{s.ownDisks()}}, nil
	}
	hosts, limit := make([]member, 1), hostLimit
	if r.GetHost() == "" {
		limit = connectLimit
		hosts, err = s.target.protectedHosts(ctx)
	} else {
		hosts[0], err = s.target.protectedHost(ctx, r.GetHost())
	}
	if err != nil {
		return nil, err
	}
	answers := askEach(hosts, parallelHosts, func(m member) *adminv1.HostDisks { return s.disksOf(ctx, m, limit) })
	return &adminv1.ListHostDisksResponse{Hosts: slices.DeleteFunc(answers, func(h *adminv1.HostDisks) bool { return h == nil })}, nil
}

// checkIsHost refuses a request that names another host than self.
func checkIsHost(self, name string) error {
	if name == "" || name == self {
		return nil
	}
	return &redoubt.Error{Op: "find protected host", Object: name, Err: redoubt.ErrNotFound, Hint: "a host only answers for its own disks; for those of other hosts, run the command on a node of the secondary site"}
}

func (s *hostDisks) ownDisks() *adminv1.HostDisks {
	cfg := s.node.Config
	out := &adminv1.HostDisks{Host: s.node.Name, State: states.InventoryListed, ProtectAllowed: cfg.Source.AllowRemoteProtect}
	if !out.ProtectAllowed {
		out.AllowHint = cfg.RemoteProtectHint()
		return out
	}
	out.AllowHint = offerHint(s.node.Name)
	for _, c := range s.node.Groups.Candidates() {
		out.Candidates = append(out.Candidates, &adminv1.CandidateDisk{Path: c.Path, Size: c.Size, Problem: c.Problem})
	}
	for _, g := range s.node.Groups.InForce() {
		shown := s.node.configured(g)
		maps.DeleteFunc(shown.Settings, func(key string, _ *adminv1.ConfiguredValue) bool { return hostOnlySetting(key) })
		out.Groups = append(out.Groups, shown)
	}
	return out
}

// disksOf returns nil for a host that is to be left out.
func (s *hostDisks) disksOf(ctx context.Context, m member, limit time.Duration) *adminv1.HostDisks {
	if m.Name == s.node.Name && s.source != nil {
		return s.ownDisks()
	}
	failure := func(state string, err error) *adminv1.HostDisks {
		return &adminv1.HostDisks{Host: m.Name, State: state, Problem: causeText(err), Hint: redoubt.Hint(err)}
	}
	c, err := s.peers.connectWithin(ctx, m, limit)
	if err != nil && m.unlisted {
		return nil
	} else if err != nil {
		return failure(states.InventoryUnreachable, err)
	}
	r, err := callOnce(ctx, c, hostLimit, client.ListHostDisks, &adminv1.ListHostDisksRequest{Host: m.Name})
	switch {
	case err != nil:
		return failure(states.InventoryFailed, err)
	case len(r.Hosts) != 1:
		return failure(states.InventoryFailed, errors.New("the host did not describe itself"))
	}
	r.Hosts[0].Host = m.Name // A host cannot report in the name of another.
	return r.Hosts[0]
}

// namedHost returns a client of the host that a request names, or nil if that is this daemon.
func (r *router) namedHost(ctx context.Context, request proto.Message) (*admin.Client, error) {
	fields := request.ProtoReflect()
	field := fields.Descriptor().Fields().ByName("host")
	name := fields.Get(field).String()
	if r.target == nil {
		return nil, checkIsHost(r.peers.self, name)
	}
	if r.source != nil && name == r.peers.self {
		return nil, nil
	}
	m, err := r.target.protectedHost(ctx, name)
	if err != nil {
		return nil, err
	}
	if r.source != nil && m.Name == r.peers.self {
		return nil, nil
	}
	fields.Set(field, protoreflect.ValueOfString(m.Name)) // The host does not know its alias.
	return r.peers.connectWithin(ctx, m, hostLimit)
}
