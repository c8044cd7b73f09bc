package home

import (
	"context"
	"errors"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/crashpoint"
	"github.com/redoubt-dr/redoubt/internal/vm"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
	"github.com/redoubt-dr/redoubt/source"
)

// evict ends this host's copy of a machine that another site has taken over, with all that would
// bring it back. A domain that its administrator has given other disks is not the reconciler's to end.
func (k *Reconciler) evict(ctx context.Context, d *libvirt.Domain) error {
	k.Stay()
	ours := k.uses(d.Config)
	// A journal that has failed must not keep the machine alive.
	err := k.records.change(func(r *record) {
		r.Autostart = r.Autostart || ours && d.Autostart
		stayedOff := r.Evicted || d.State == libvirt.Off
		r.Idle = r.Migrated || r.Idle && stayedOff
	})
	if ours && d.Autostart {
		err = errors.Join(err, k.libvirt.SetAutostart(ctx, d.Name, false))
	}
	crashpoint.Here("home.evict.autostart")
	if ours && d.Saved {
		err = errors.Join(err, k.virt.DropSave(ctx, d.Name))
		if d.State == libvirt.Off {
			d.Live = d.Config
		}
	}
	if d.State != libvirt.Off && k.uses(d.Live) {
		err = errors.Join(err, k.keepDefined(ctx, d))
		k.log.Warn("powering off the VM, because its group has failed over to the secondary site", "machine", d.Name)
		if failed := k.virt.Destroy(ctx, d.Name); failed != nil {
			return errors.Join(err, failed)
		}
		d.State, d.Live = libvirt.Off, d.Config
	}
	if ours && !k.records.now().Evicted && d.Kind != vm.Proxmox {
		err = errors.Join(err, k.renewGenerationID(ctx, d))
	}
	if err := errors.Join(err, k.stopClones(ctx, !k.records.now().Evicted)); err != nil {
		return err
	}
	return k.records.change(func(r *record) { r.Evicted, r.Start, r.Stopping = true, false, 0 })
}

// welcome prepares the machine's start after a failback, or a failover that was cancelled.
func (k *Reconciler) welcome(ctx context.Context, d *libvirt.Domain, role source.Role) (err error) {
	if !k.records.now().Evicted { // libvirt did not answer in all that time
		if err := k.evict(ctx, d); err != nil {
			return err
		}
	}
	r, ours := k.records.now(), k.uses(d.Config)
	start := !r.Idle
	// The history of a cancelled failover goes on from this host's own.
	fork, _ := role.Lineage.Find(role.Epoch)
	cancelled := fork.Parent == r.Epoch
	def, _ := k.read() // takeBack tells why there is none
	if def != nil && !k.group.Captured() {
		if err := k.hold(d, def, cancelled); err != nil {
			return err
		}
	} else if def != nil && !cancelled {
		if err := holdIfExchanged(d, def); err != nil {
			return err
		}
	}
	if !cancelled && ours && d.State == libvirt.Off {
		if start, err = k.takeBack(ctx, d); err != nil {
			hint := d.Kind.Choose("virsh", "qm") + " start starts the VM with the firmware variables that it had on this host before the failover"
			if k.group.Captured() {
				hint = "after redoubt vm release, " + hint
			}
			return &redoubt.Error{Op: "restore the firmware variables of VM", Object: d.Name, Err: startFailure{err}, Hint: hint}
		}
		if err := k.renewGenerationID(ctx, d); err != nil {
			return err
		}
	}
	crashpoint.Here("home.welcome.state")
	if complete := def != nil || cancelled; r.Autostart && ours && complete {
		if err := k.libvirt.SetAutostart(ctx, d.Name, true); err != nil {
			return err
		}
	}
	err = k.records.change(func(r *record) {
		r.FailedOver = false
		if !cancelled && k.group.Captured() {
			r.Migrated, r.Returned = false, true
		}
		r.Tenure, r.Epoch, r.Start, r.Idle, r.Evicted, r.Autostart = tenure(role), role.Epoch, start && ours, !start, false, false
	})
	if err == nil {
		k.published = ""
		k.due.Ring()
	}
	return err
}

// takeBack stores the state that belongs to the disks as they have come back. Nothing else of
// the definition is taken: the other site does not decide what runs on this host.
func (k *Reconciler) takeBack(ctx context.Context, d *libvirt.Domain) (start bool, err error) {
	def, err := k.read()
	if errors.Is(err, vm.ErrNoDefinition) {
		k.log.Warn("not starting the VM: the failover used a recovery point from a time when redoubt vm protect or redoubt vm release was moving the VM's disks", "machine", d.Name)
		return false, nil
	}
	if err != nil {
		return false, err
	}
	if p := k.proxmox(); p != nil {
		k.tpm = tpmCopy{}
		return !def.StayOff, p.StoreTPM(ctx, d, def.TPM[vm.ProxmoxTPM])
	}
	paths := k.statePaths(d)
	if own, err := paths.Load(); err == nil && own.Equal(def.State) {
		return !def.StayOff, nil
	}
	return !def.StayOff, paths.Store(def.State)
}

// inherit does the work of welcome on a host that was reinstalled while the machine was away. It takes the
// firmware variables back only if the host has none of its own.
func (k *Reconciler) inherit(ctx context.Context, d *libvirt.Domain) error {
	if k.records.now().Name != "" || d.State != libvirt.Off {
		return nil
	}
	own, err := k.statePaths(d).Load()
	if err != nil {
		return err
	}
	def, _ := k.read() // none, or a damaged one, is replaced
	if def == nil || domainOf(def).UUID != d.Config.UUID {
		return nil
	}
	if err := k.renewGenerationID(ctx, d); err != nil || !own.Equal(vm.State{}) {
		return err
	}
	_, err = k.takeBack(ctx, d)
	return err
}
