package dispatch

import (
	"context"
	"errors"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/vm"
	"github.com/redoubt-dr/redoubt/internal/vm/runner"
	"github.com/redoubt-dr/redoubt/target/export"
)

// CheckFailback returns why the group's machine may not leave its runner, or nil.
func (d *Dispatcher) CheckFailback(ctx context.Context, id redoubt.GroupID, shutDown bool) error {
	_, err := d.mayLeave(ctx, "fail back", d.Placement(id, ""), shutDown)
	return err
}

// ExpectFailback records whether the failback that follows shuts the group's machine down
// and starts it at home. It reports whether the host will be asked to start it.
func (d *Dispatcher) ExpectFailback(ctx context.Context, id redoubt.GroupID, shutDown bool) (start bool, _ error) {
	p := d.Placement(id, "")
	off, err := d.mayLeave(ctx, "fail back", p, shutDown)
	if err != nil {
		return false, err
	}
	start = shutDown && p != nil && p.Halted // for a failback that is already under way
	if here, ok := d.exports.Production(id); ok && here.Instance.Writable() {
		stayOff := !shutDown || off && !p.Halted
		if err := d.redefine(ctx, here.Instance, func(def *vm.Definition) { def.StayOff, start = stayOff, !stayOff }); !errors.Is(err, vm.ErrNoDefinition) {
			d.complain(ctx, id, err) // the disks go home all the same
		}
	}
	if p == nil {
		return start, nil
	}
	return start, d.update(ctx, p, func(p *Placement) {
		if p.Abandoned = !shutDown; off && !p.Halted {
			p.State = runner.Off
		}
	})
}

// ShutDown implements export.Machines.
func (d *Dispatcher) ShutDown(ctx context.Context, in *export.Instance) error {
	p, err := placements.Get(d.catalog, d.nameOf(in))
	if err != nil || p == nil {
		return err
	}
	err = amend(ctx, d, placements, p.name(), func(now *Placement) *Placement {
		if p = now; p != nil && p.State != runner.Off {
			p.Halted = true
		}
		return p
	})
	if err != nil || p == nil || p.Runner == "" {
		return err
	}
	if err := d.shutDown(ctx, p, in); err != nil {
		return &redoubt.Error{Op: "shut down VM " + p.Domain + " on runner", Object: p.Runner, Err: err,
			Hint: "shut the VM down yourself, or raise libvirt.shutdown_timeout, or fail back without a shutdown: redoubt failback --no-machine " + string(p.Group)}
	}
	if !p.Abandoned {
		// Its disks may have changed meanwhile, and it may be off only because it was saved.
		now := d.Placement(p.Group, "")
		_, err = d.mayLeave(ctx, "fail back", p, now != nil && !now.Abandoned)
	}
	return err
}

func (d *Dispatcher) shutDown(ctx context.Context, p *Placement, in *export.Instance) error {
	defer d.holdOff(in)()
	for began, heard := d.o.Now(), d.o.Now(); ; {
		if now := d.Placement(p.Group, ""); now == nil || now.Abandoned {
			return nil
		}
		off, err := call[bool](ctx, d, p.Runner, runner.MethodShutdown, p.ID)
		if err == nil {
			heard = d.o.Now()
		}
		switch now := d.o.Now(); {
		case off:
			return d.collect(ctx, p, in)
		case err != nil && now.Sub(heard) > silence:
			return err
		case now.Sub(began) > d.o.Shutdown:
			return redoubt.NewRemoteError("the VM is still running after "+d.o.Shutdown.String(), redoubt.ErrUnavailable)
		case uptime.Sleep(ctx, fastPoll) != nil:
			return ctx.Err()
		}
	}
}

func (d *Dispatcher) failsBack(id redoubt.GroupID) bool {
	j, ok := d.catalog.RunningJob(id)
	return ok && j.Kind == catalog.JobFailback
}

// resume starts a machine again whose failback came to nothing.
func (t *tender) resume(ctx context.Context, p *Placement) error {
	if t.failsBack(p.Group) || t.over(p) || !t.in.Writable() {
		return nil
	}
	return t.update(ctx, p, func(p *Placement) {
		if !t.failsBack(p.Group) {
			p.Halted, p.Start = false, p.Start+1
		}
	})
}
