package hostcluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"

	"github.com/google/uuid"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/rpc"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
)

// Fence stops the failed-over VMs whose groups this host cannot open, and keeps them from starting.
// A group that is open does that itself. A Fence runs on every host, with or without a cluster.
type Fence struct {
	Call       rpc.CallFunc
	Unopened   func() map[redoubt.GroupID]uuid.UUID // the VMs of those groups
	Hypervisor Hypervisor
	Gate       func(context.Context, map[string]string) error // as in Member, but with its own entries
	Logger     *slog.Logger
}

// Run works until ctx is done. While all groups are open, it calls neither the site nor libvirt.
func (f *Fence) Run(ctx context.Context) {
	var idle, failing bool
	for ; ctx.Err() == nil; _ = uptime.Sleep(ctx, uptime.UntilTick(pollEvery)) {
		vms := f.Unopened()
		if idle && len(vms) == 0 {
			continue
		}
		err := f.round(ctx, vms)
		if err != nil && !failing {
			f.Logger.Warn("cannot check for failed-over VMs of groups that are not open; will retry", "err", err, "hint", redoubt.Hint(err))
		}
		idle, failing = err == nil && len(vms) == 0, err != nil
	}
}

func (f *Fence) round(ctx context.Context, vms map[redoubt.GroupID]uuid.UUID) error {
	reasons := map[string]string{}
	for group, vm := range vms {
		var failedOver bool
		if err := f.Call(ctx, methodFailedOver, group, &failedOver); err != nil {
			return err
		}
		if failedOver {
			reasons[vm.String()] = fmt.Sprintf("the VM has failed over to the secondary site, and this host cannot open its group; see redoubt status %s", group)
		}
	}
	err := f.Gate(ctx, reasons)
	for group, vm := range vms {
		if reasons[vm.String()] == "" {
			continue
		}
		d, failed := find(ctx, f.Hypervisor, vm)
		if d != nil && d.State != libvirt.Off {
			f.Logger.Warn("powering off the VM, because its group has failed over to the secondary site", "group", group, "machine", d.Name)
			failed = f.Hypervisor.Destroy(ctx, d.Name)
		}
		err = errors.Join(err, failed)
	}
	return err
}
