package service

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/site/states"
	"github.com/redoubt-dr/redoubt/internal/vm/move"
)

// inventory lists the libvirt machines of the hosts, and protects them.
type inventory struct {
	*roles
	machines *move.Remote // nil without the role source
}

// ManageMachines lets this host answer for its libvirt machines. It is called before the first request.
func (s *inventory) ManageMachines(machines *move.Remote) { s.machines = machines }

// ListMachines returns the machines of this host or, at a node, of the site's hosts.
func (s *inventory) ListMachines(ctx context.Context, r *adminv1.ListMachinesRequest) (_ *adminv1.ListMachinesResponse, err error) {
	if s.target == nil || s.machines != nil && r.GetHost() == s.node.Name {
		if err := s.isThisHost(r.GetHost()); err != nil {
			return nil, err
		}
		return &adminv1.ListMachinesResponse{Hosts: []*adminv1.HostInventory{s.machines.Inventory(ctx)}}, nil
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
		return s.machines.Inventory(ctx)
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
	case isUnknownCall(err):
		return &adminv1.HostInventory{Host: m.Name, State: states.InventoryOutdated, Problem: "this version of redoubtd cannot list its VMs for the site",
			Hint: "upgrade " + m.Name + ", or run redoubt vm list there"}
	case err != nil:
		return failure(states.InventoryFailed, err)
	case len(r.Hosts) != 1:
		return failure(states.InventoryFailed, errors.New("the host did not describe itself"))
	}
	r.Hosts[0].Host = m.Name // A host cannot report in the name of another.
	return r.Hosts[0]
}

// ProtectMachine starts to protect a machine of this host, if its configuration allows that. A node
// passes the request on to the host that it names.
func (s *inventory) ProtectMachine(ctx context.Context, r *adminv1.ProtectMachineRequest) (*adminv1.ProtectMachineResponse, error) {
	if here := s.source != nil && cmp.Or(r.GetHost(), s.node.Name) == s.node.Name; s.target != nil && !here {
		return s.protectAtHost(ctx, r)
	}
	if err := s.isThisHost(r.GetHost()); err != nil {
		return nil, err
	}
	return s.machines.Protect(ctx, caller(ctx), r)
}

// protectAtHost forwards r, and explains the refusal of a host that does not know the call.
func (s *inventory) protectAtHost(ctx context.Context, r *adminv1.ProtectMachineRequest) (*adminv1.ProtectMachineResponse, error) {
	m, err := s.target.protectedHost(ctx, r.GetHost())
	if err != nil {
		return nil, err
	}
	r.Host = m.Name // The host does not know its alias.
	c, err := s.peers.connect(ctx, m)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	if err := move.CheckRemoteCapture(ctx, c, r); err != nil {
		return nil, err
	}
	out, err := c.ProtectMachine(ctx, r)
	if isUnknownCall(err) {
		err = &redoubt.Error{Op: "protect VM", Object: r.GetName(), Hint: "upgrade " + r.GetHost() + ", or run redoubt vm protect there as root",
			Err: redoubt.NewRemoteError("the version of redoubtd on "+r.GetHost()+" cannot protect VMs for the site", redoubt.ErrVersion)}
	}
	return out, err
}

// isUnknownCall reports whether a daemon is too old to know the method that was called. Unlike
// an error about the version of a file, this one has no hint.
func isUnknownCall(err error) bool {
	return errors.Is(err, redoubt.ErrVersion) && redoubt.Hint(err) == ""
}
