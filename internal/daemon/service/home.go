package service

import (
	"context"
	"fmt"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/vm/home"
	"github.com/redoubt-dr/redoubt/source"
)

// hypervisor answers the requests about the machines of a protected host.
type hypervisor struct{ source Source }

// SetMachine puts a domain in the daemon's care, or takes it out.
func (h *hypervisor) SetMachine(ctx context.Context, r *adminv1.SetMachineRequest) (*adminv1.SetMachineResponse, error) {
	g, err := h.source.Group(redoubt.GroupID(r.GetGroup()))
	if err != nil {
		return nil, err
	}
	reconciler, ok := g.Tenant().(*home.Reconciler)
	if !ok {
		return nil, &redoubt.Error{Op: "set the VM of group", Object: r.GetGroup(), Hint: "run `redoubt vm protect` or `redoubt vm release` on the VM's host",
			Err: fmt.Errorf("the group cannot have a VM: %w", redoubt.ErrState)}
	}
	at, err := reconciler.Set(ctx, r.GetName(), r.GetExcluded())
	if err != nil {
		return nil, err
	}
	return &adminv1.SetMachineResponse{Epoch: uint64(at.Epoch), Lsn: uint64(at.LSN)}, nil
}

// ProbeMachine opens what the VM needs on this host.
func (h *hypervisor) ProbeMachine(ctx context.Context, r *adminv1.ProbeMachineRequest) (*adminv1.ProbeMachineResponse, error) {
	g, err := h.source.Group(redoubt.GroupID(r.GetGroup()))
	if err != nil {
		return nil, err
	}
	var found home.Readiness
	if machine, ok := g.Tenant().(home.Machine); ok {
		found = machine.Probe(ctx)
	}
	out := &adminv1.ProbeMachineResponse{Lacks: found.Lacks, Risks: found.Risks, FullRead: found.FullRead}
	if r.GetEstimate() {
		ctx, cancel := context.WithTimeout(ctx, estimateWait)
		defer cancel()
		e, err := g.EstimateFailover(ctx, found.FullRead != "")
		if out.OutageError = errorText(err); err == nil {
			out.Outage = hostEstimate(e)
		}
	}
	return out, nil
}

// machineAtHome returns nil for a group that is no machine.
func machineAtHome(g *source.Group) *adminv1.Machine {
	if machine, ok := g.Tenant().(home.Machine); ok {
		return machine.Status()
	}
	return nil
}
