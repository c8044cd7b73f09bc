package service

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/server/remote"
	"github.com/redoubt-dr/redoubt/internal/site/states"
	"github.com/redoubt-dr/redoubt/internal/vm/move"
)

// inventory lists, protects and releases the libvirt machines of the hosts, and the hosts as servers.
type inventory struct {
	*roles
	machines *move.Remote   // nil without the role source
	server   *remote.Server // likewise
}

// ManageMachines lets this host answer for itself and its libvirt machines. It is called before the first request.
func (s *inventory) ManageMachines(machines *move.Remote, server *remote.Server) {
	s.machines, s.server = machines, server
}

func (s *inventory) ownInventory(ctx context.Context) *adminv1.HostInventory {
	out := s.machines.Inventory(ctx)
	out.Server, out.ManageHint = s.server.Describe(ctx), redoubt.Hint(s.node.Config.CheckRemoteProtect("", ""))
	return out
}

// ListMachines returns the machines of this host or, at a node, of the site's hosts.
func (s *inventory) ListMachines(ctx context.Context, r *adminv1.ListMachinesRequest) (_ *adminv1.ListMachinesResponse, err error) {
	if s.target == nil || s.machines != nil && r.GetHost() == s.node.Name {
		if err := s.isThisHost(r.GetHost()); err != nil {
			return nil, err
		}
		return &adminv1.ListMachinesResponse{Hosts: []*adminv1.HostInventory{s.ownInventory(ctx)}}, nil
	}
	hosts := make([]member, 1)
	if r.GetHost() == "" {
		hosts, err = s.target.protectedHosts(ctx)
	} else {
		hosts[0], err = s.target.protectedHost(ctx, r.GetHost())
	}
	if err != nil {
		return nil, err
	}
	answers := askEach(hosts, parallelHosts, func(m member) *adminv1.HostInventory { return s.inventoryOf(ctx, m) })
	return &adminv1.ListMachinesResponse{Hosts: slices.DeleteFunc(answers, func(h *adminv1.HostInventory) bool { return h == nil })}, nil
}

// isThisHost refuses a request that names another host.
func (s *inventory) isThisHost(name string) error {
	if s.machines != nil && (name == "" || name == s.node.Name) {
		return nil
	}
	return &redoubt.Error{Op: "find protected host", Object: name, Err: redoubt.ErrNotFound, Hint: "a host only answers for its own VMs; for those of other hosts, run the command on a node of the secondary site"}
}

// inventoryOf returns nil for a host that is to be left out.
func (s *inventory) inventoryOf(ctx context.Context, m member) *adminv1.HostInventory {
	if m.Name == s.node.Name && s.machines != nil {
		return s.ownInventory(ctx)
	}
	failure := func(state string, err error) *adminv1.HostInventory {
		return &adminv1.HostInventory{Host: m.Name, State: state, Problem: causeText(err), Hint: redoubt.Hint(err)}
	}
	c, err := s.peers.connect(ctx, m)
	if err != nil && m.unlisted {
		return nil
	} else if err != nil {
		return failure(states.InventoryUnreachable, err)
	}
	r, err := callOnce(ctx, c, move.ListLimit+connectLimit, client.ListMachines, &adminv1.ListMachinesRequest{Host: m.Name})
	switch {
	case err != nil:
		return failure(states.InventoryFailed, err)
	case len(r.Hosts) != 1:
		return failure(states.InventoryFailed, errors.New("the host did not describe itself"))
	}
	r.Hosts[0].Host = m.Name // A host cannot report in the name of another.
	return r.Hosts[0]
}

// ProtectMachine starts to protect this host or one of its machines, if its configuration allows
// that. A node passes the request on to the host that it names.
func (s *inventory) ProtectMachine(ctx context.Context, r *adminv1.ProtectMachineRequest) (*adminv1.ProtectMachineResponse, error) {
	if s.isElsewhere(r.GetHost()) {
		return s.sendToHost(ctx, &r.Host, func(c client) (*adminv1.ProtectMachineResponse, error) { return c.ProtectMachine(ctx, r) })
	}
	if err := s.isThisHost(r.GetHost()); err != nil {
		return nil, err
	} else if r.GetServer() {
		return s.server.Protect(ctx, caller(ctx), r)
	}
	return s.machines.Protect(ctx, caller(ctx), r)
}

// ReleaseMachine is like ProtectMachine, but ends the protection. It cannot delete a recovery point:
// that takes UnprotectGroup, with the site's delay and approvals.
func (s *inventory) ReleaseMachine(ctx context.Context, r *adminv1.ReleaseMachineRequest) (*adminv1.ProtectMachineResponse, error) {
	if s.isElsewhere(r.GetHost()) {
		return s.sendToHost(ctx, &r.Host, func(c client) (*adminv1.ProtectMachineResponse, error) { return c.ReleaseMachine(ctx, r) })
	}
	if err := s.isThisHost(r.GetHost()); err != nil {
		return nil, err
	} else if r.GetServer() {
		return s.server.Release(ctx, caller(ctx), r)
	}
	return s.machines.Release(ctx, caller(ctx), r)
}

// isElsewhere reports whether this is a node that has to pass on a request for the host.
func (s *inventory) isElsewhere(host string) bool {
	here := s.source != nil && cmp.Or(host, s.node.Name) == s.node.Name
	return s.target != nil && !here
}

// sendToHost forwards a request. host points to the field in which the request names its host.
func (s *inventory) sendToHost(ctx context.Context, host *string, send func(client) (*adminv1.ProtectMachineResponse, error)) (*adminv1.ProtectMachineResponse, error) {
	m, err := s.target.protectedHost(ctx, *host)
	if err != nil {
		return nil, err
	}
	*host = m.Name // The host does not know its alias.
	c, err := s.peers.connect(ctx, m)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	return send(c)
}
