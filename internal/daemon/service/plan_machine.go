package service

import (
	"context"
	"fmt"
	"time"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/states"
	"github.com/redoubt-dr/redoubt/internal/vm/runner"
	"github.com/redoubt-dr/redoubt/plan"
)

// ready returns the disks of an export when its machine, if it has one, is ready.
func (p planSite) ready(ctx context.Context, x *adminv1.Export) (_ []plan.Disk, err error) {
	if x.GetPlacement() != nil {
		_, err = p.target.Dispatcher.Await(ctx, redoubt.GroupID(x.Group), x.Id)
	}
	return planDisks(x), err
}

// goHome fails a group back. A machine that was ready here is waited for until it runs at
// home, with its agent if that gave the proof.
func (p planSite) goHome(ctx context.Context, m plan.Move) error {
	here := p.target.Dispatcher.Placement(m.Group, "")
	if err := p.failback(ctx, m); err != nil || m.NoMachine || here == nil || here.State != runner.Ready {
		return err
	}
	mapping, err := p.target.Dispatcher.Mapping(m.Group)
	for began := time.Now(); err == nil; err = uptime.Sleep(ctx, time.Second) {
		var home *adminv1.Machine
		for _, g := range p.groups(m.Group) {
			home = g.Machine
		}
		if home.GetState() == states.VMRunning && (home.Agent || !here.Proof.NeedsAgent()) {
			break
		}
		if limit := mapping.ReadyLimit(); time.Since(began) > limit {
			return &redoubt.Error{Op: "wait for the VM of group", Object: string(m.Group), Err: fmt.Errorf("the VM is not ready on its protected host after %s: %w", limit, redoubt.ErrUnavailable),
				Hint: "the disks have failed back; run `redoubt vm status` for details, or `redoubt plan resume` to continue without waiting for the VM"}
		}
	}
	return err
}
