package service

import (
	"context"
	"fmt"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

// Home looks after the virtual machines whose disks this host protects.
type Home interface {
	Set(ctx context.Context, group redoubt.GroupID, name string, excluded []string) (redoubt.Position, error)
}

// hypervisor answers the requests about the machines of a protected host.
type hypervisor struct{ home Home }

func (h *hypervisor) SetMachine(ctx context.Context, req *adminv1.SetMachineRequest) (*adminv1.SetMachineResponse, error) {
	if p, _ := admin.PeerFrom(ctx); !p.Local || h.home == nil {
		return nil, &redoubt.Error{Op: "set machine of group", Object: req.GetGroup(), Hint: "run `redoubt vm protect` or `redoubt vm release` at the machine's host",
			Err: fmt.Errorf("only the host's administrator gives the daemon power over a machine: %w", redoubt.ErrDenied)}
	}
	at, err := h.home.Set(ctx, redoubt.GroupID(req.GetGroup()), req.GetName(), req.GetExcluded())
	if err != nil {
		return nil, err
	}
	return &adminv1.SetMachineResponse{Epoch: uint64(at.Epoch), Lsn: uint64(at.LSN)}, nil
}
