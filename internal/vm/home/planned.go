package home

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/crashpoint"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
)

// askEvery is how often a guest is asked to shut down: one that boots does not listen yet.
const askEvery = 5 * time.Second

// Leave implements source.Tenant.
func (k *Reconciler) Leave(job uint64) (gone bool, err error) {
	if !k.isMachine() {
		return true, nil
	}
	limit := k.host.Config.Libvirt.ShutdownTimeout()
	return k.departure.Ask(job, k.host.Now(), limit, &redoubt.Error{Op: "shut down VM", Object: k.records.now().Name, Err: fmt.Errorf("the VM is still running after %s", limit),
		Hint: "install qemu-guest-agent or acpid in the guest, or turn the VM off before the failover, or raise libvirt.shutdown_timeout on its host"})
}

// Stay implements source.Tenant.
func (k *Reconciler) Stay() { k.departure.Cancel() }

// leave has the guest shut down, unless the other site would not get all of the machine.
// unpublished is why its definition is out of date, if so.
func (k *Reconciler) leave(ctx context.Context, d *libvirt.Domain, job uint64, unpublished error) error {
	refusal := cmp.Or(k.obstacle(d), unpublished)
	running, asked := d.State == libvirt.Running, k.records.now().Stopping == d.Run
	if firstRequest := running && !asked; refusal == nil && k.group.Captured() && firstRequest {
		if lacks := k.probeDisks(ctx, d).Lacks; len(lacks) > 0 {
			refusal = trouble(d.Name, "the VM was not shut down; fix the problem on "+k.host.Config.Name, "%s", lacks[0])
		}
		if now, _ := k.departure.UnderWay(k.host.Now()); now != job {
			return nil // The failover was cancelled meanwhile.
		}
	}
	k.departure.Answer(job, d.State == libvirt.Off, refusal)
	if justAsked := asked && k.host.Now().Sub(k.asked) < askEvery; refusal != nil || !running || justAsked {
		return nil
	}
	if err := k.records.change(func(r *record) { r.Start, r.Stopping, r.PoweredOff, r.Resume = true, d.Run, false, false }); err != nil {
		return err
	}
	if err := k.keepDefined(ctx, d); err != nil {
		return err
	}
	k.asked = k.host.Now()
	if err := k.askShutdown(ctx, d, job); err != nil { // also if the agent was gone before its answer
		k.log.Debug("the guest may not have received the shutdown request", "err", err)
	}
	crashpoint.Here("home.shutdown.asked")
	return nil
}

// leaveUnseen answers a failover for a domain that cannot be looked at, and why not.
func (k *Reconciler) leaveUnseen(job uint64, why error) {
	switch {
	case !k.group.InUse() && !k.group.Captured():
		k.departure.Answer(job, true, nil)
	case !k.records.now().Start: // a guest that is going down has its time
		k.departure.Answer(job, false, why)
	}
}

// startFailure marks an error that has kept the reconciler from starting the VM.
type startFailure struct{ error }

func (e startFailure) Unwrap() error { return e.error }

// cannotStart reports whether a round has shown that the VM is off and cannot start. d may be nil.
func cannotStart(d *libvirt.Domain, problem error) bool {
	if d == nil {
		return errors.Is(problem, redoubt.ErrNotFound)
	}
	_, failed := errors.AsType[startFailure](problem)
	unanswered := errors.Is(problem, redoubt.ErrUnavailable) // libvirt may have started it
	refused := failed || errors.Is(problem, errHeld)
	return d.State == libvirt.Off && refused && !unanswered
}

// restart starts a machine that the reconciler has stopped. A guest that was asked to shut down
// cannot be told to stay: it is watched for as long again as it had.
func (k *Reconciler) restart(ctx context.Context, d *libvirt.Domain) error {
	r, now := k.records.now(), k.host.Now()
	_, leaving := k.departure.UnderWay(now)
	if stopping := leaving && r.Stopping != 0 || k.capture.shutdown != nil; !r.Start || stopping {
		return nil
	}
	k.asked = cmp.Or(k.asked, now)
	switch destroyedByHand := d.Destroyed && r.Stopping != 0 && !r.PoweredOff; {
	case d.State != libvirt.Off && d.Run == r.Stopping && now.Sub(k.asked) < k.host.Config.Libvirt.ShutdownTimeout():
		return nil
	case d.State == libvirt.Off && !destroyedByHand:
		if err := k.start(ctx, d); err != nil {
			return startFailure{err}
		}
		k.log.Info("started the VM, because the group's disks are writable on this host again", "machine", d.Name)
		k.due.Ring()
	}
	if err := k.resumeStarted(ctx, d); err != nil {
		return err
	}
	return k.records.change(func(r *record) { r.Start, r.Stopping, r.Resume = false, 0, false })
}
