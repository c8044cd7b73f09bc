package home

// With snapshot capture, QEMU's record of changed blocks may last only as long as its process. So when
// the reconciler itself stops or starts the VM, it keeps the guest paused while the group changes between
// that record and the stamps of the stopped disks. If any step fails, the disks are compared instead.

import (
	"context"
	"errors"

	"github.com/redoubt-dr/redoubt/internal/base/crashpoint"
	"github.com/redoubt-dr/redoubt/internal/vm"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
)

// shutdown is a goroutine that waits for the guest to power off, reads its last changes, and ends QEMU.
type shutdown struct {
	job    uint64
	run    int32
	cancel context.CancelFunc
	done   chan struct{}
}

// tracksWhileOff reports whether the running VM's record of changed blocks will outlast its QEMU.
func (k *Reconciler) tracksWhileOff(ctx context.Context, d *libvirt.Domain) bool {
	var disks []string
	for _, disk := range d.Live.Devices.Disks {
		if name, ours := k.nameOf(disk); ours {
			disks = append(disks, name)
		}
	}
	m, err := k.machine()
	return err == nil && m.TracksWhileOff(ctx, disks)
}

// fullReadCause returns Readiness.FullRead.
func (k *Reconciler) fullReadCause(ctx context.Context, d *libvirt.Domain) string {
	if d.State == libvirt.Off || d.CanPauseAtPowerOff() || k.tracksWhileOff(ctx, d) {
		return ""
	}
	return "the VM's <on_poweroff> or <on_reboot> is not libvirt's default, so QEMU cannot be kept running after the guest's shutdown"
}

// askShutdown asks the guest to shut down for a planned failover.
func (k *Reconciler) askShutdown(ctx context.Context, d *libvirt.Domain, job uint64) error {
	if s := k.capture.shutdown; s != nil && s.run != d.Run {
		k.cancelShutdown()
	}
	// After a failure the guest boots again, so the second try is an ordinary shutdown.
	mayBegin := k.group.Captured() && k.capture.triedJob != job && d.CanPauseAtPowerOff()
	if mayBegin && k.capture.shutdown == nil && !k.tracksWhileOff(ctx, d) {
		k.capture.triedJob = job
		k.beginShutdown(ctx, d, job)
	}
	if k.capture.shutdown != nil {
		return k.virt.AskPowerOff(ctx, d)
	}
	return k.virt.AskShutdown(ctx, d.Name)
}

// beginShutdown sets k.capture.shutdown, unless libvirt refuses.
func (k *Reconciler) beginShutdown(ctx context.Context, d *libvirt.Domain, job uint64) {
	lasting := context.WithoutCancel(ctx) // the round may be that of a request
	ctx, cancel := context.WithCancel(lasting)
	s, ready := &shutdown{job, d.Run, cancel, make(chan struct{})}, make(chan struct{})
	go func() {
		defer k.due.Ring()
		defer close(s.done)
		defer cancel()
		poweredOff, err := k.virt.PauseAtPowerOff(ctx, d.Name, func() { close(ready) })
		if err == nil {
			err = k.finishShutdown(ctx, d)
		}
		if err == nil {
			return
		}
		if ctx.Err() == nil {
			k.log.Warn("cannot read the VM's last changes from QEMU; the planned failover may have to compare its disks", "err", err)
		}
		_ = k.restorePowerOff(lasting, d, poweredOff) // the next round tries again, and reports the error
	}()
	select {
	case <-ready:
		k.capture.shutdown = s
	case <-s.done:
	}
}

// finishShutdown ends the QEMU of a guest that has powered off.
func (k *Reconciler) finishShutdown(ctx context.Context, d *libvirt.Domain) error {
	crashpoint.Here("home.shutdown.paused")
	defer k.departure.suspendLimit(k.host.Now)()
	destroy := func() error {
		now, err := k.domain(ctx)
		if err != nil {
			return err
		}
		if now.Run != d.Run || now.State != libvirt.Paused {
			return errors.New("another program has resumed or stopped the VM")
		}
		if err := k.records.change(func(r *record) { r.PoweredOff = true }); err != nil {
			return err
		}
		return k.virt.Destroy(context.WithoutCancel(ctx), d.Name)
	}
	k.group.ReadChanges(ctx)
	return k.group.KeepTracking(ctx, destroy, func() bool {
		now, err := k.domain(ctx)
		return err == nil && now.Destroyed
	})
}

// restorePowerOff lets a guest that has powered off boot again, unless the group has failed over.
func (k *Reconciler) restorePowerOff(ctx context.Context, d *libvirt.Domain, poweredOff bool) error {
	return k.virt.RestorePowerOff(ctx, d.Name, poweredOff && !k.records.now().FailedOver)
}

// settleShutdown ends a shutdown that has finished, or is not for this job. The caller holds turn, and
// inspects the domain afterwards.
func (k *Reconciler) settleShutdown(job uint64) {
	s := k.capture.shutdown
	if s == nil {
		return
	}
	select {
	case <-s.done:
	default:
		if s.job == job {
			return
		}
	}
	k.cancelShutdown()
}

func (k *Reconciler) cancelShutdown() {
	k.capture.shutdown.cancel()
	<-k.capture.shutdown.done
	k.capture.shutdown = nil
}

// undoLeftoverShutdown undoes a shutdown that a crash or a migration has interrupted.
func (k *Reconciler) undoLeftoverShutdown(ctx context.Context, d *libvirt.Domain) error {
	inTransit := d.Starting || d.Migrating
	if k.capture.shutdown != nil || !d.PausesAtPowerOff() || inTransit {
		return nil
	}
	return k.restorePowerOff(ctx, d, true)
}

// start starts a VM that is off. With snapshot capture and libvirt it leaves the guest to resumeStarted.
func (k *Reconciler) start(ctx context.Context, d *libvirt.Domain) error {
	if d.Kind == vm.Proxmox { // it has no paused start, and the block may have ended during this round
		if err := k.enforceGate(ctx); err != nil {
			return err
		}
		return k.virt.Start(ctx, d.Name)
	}
	if !k.group.Captured() || d.Saved {
		return k.virt.Start(ctx, d.Name)
	}
	if err := k.records.change(func(r *record) { r.Resume, r.Stopping = true, 0 }); err != nil {
		return err
	}
	return k.group.KeepTracking(ctx, func() error { return k.libvirt.StartPaused(ctx, d.Name) }, func() bool { return k.libvirt.NeverRan(ctx, d.Name) })
}

// resumeStarted lets the guest run if this daemon or an earlier one has started it paused.
func (k *Reconciler) resumeStarted(ctx context.Context, d *libvirt.Domain) error {
	if !k.records.now().Resume {
		return nil
	}
	crashpoint.Here("home.start.paused")
	if state, err := k.virt.State(ctx, d.Name); state == libvirt.Running || err != nil {
		return err
	}
	return k.virt.Resume(ctx, d.Name)
}
