package home

// Redoubt cannot fence the disks of a VM with snapshot capture. Instead the VM is powered off, and
// the Gate keeps it from starting: from the last cut of a planned failover, or from when this host
// learns of an unplanned one, until its disks and firmware variables are back.

import (
	"context"
	"errors"
	"fmt"

	"github.com/google/uuid"
	"libvirt.org/go/libvirtxml"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/vm"
	"github.com/redoubt-dr/redoubt/source"
)

// Gate decides durably whether the hypervisor may start a domain. See move.Gate.
type Gate interface {
	Block(owner, uuid, why string) error
	Allow(owner, uuid string) error
	Forget(owner, uuid string) error
	Outdated(d *libvirtxml.Domain) string
	Enforce(ctx context.Context, uuid string) error
}

func gateOwner(id redoubt.GroupID) string { return "group-" + string(id) }

// hasFailedOver returns the next record.FailedOver. For a writer only welcome clears it.
func hasFailedOver(role source.Role, before bool) bool {
	return !role.Moved && (before || role.Mode != source.ModeWriter)
}

// updateGate blocks or allows the domain's start, according to the group's role. It does not call the hypervisor.
func (k *Reconciler) updateGate() error {
	if !k.group.Captured() {
		return nil
	}
	k.capture.gate.Lock()
	defer k.capture.gate.Unlock()
	r, err := k.records.load()
	if err != nil || r.UUID == uuid.Nil {
		return err
	}
	// In this order, a stop that turns into a fence meanwhile is seen as one of the two.
	stopped, role := k.group.Stopped(), k.group.Role()
	if role.Mode != source.ModeWriter {
		k.capture.defined.Store(false)
		k.opened.Store(new(k.host.Now()))
	}
	// A journal that has failed must not keep the gate open.
	err = k.records.change(func(r *record) { r.FailedOver = hasFailedOver(role, r.FailedOver) })
	gate, owner, id := k.host.Gate, gateOwner(k.id), r.UUID.String()
	switch {
	case hasFailedOver(role, r.FailedOver):
		return errors.Join(err, gate.Block(owner, id, fmt.Sprintf("the VM has failed over to the secondary site, so its disks on this host are out of date. "+
			"Bring it back with redoubt failback %[1]s. Until you run redoubt reverse, you can instead end its protection and allow its start with redoubt group remove %[1]s --force", k.id)))
	case stopped, k.fencesEarly(r):
		return errors.Join(err, gate.Block(owner, id, fmt.Sprintf("a planned failover of the VM is in progress; see redoubt status %s", k.id)))
	}
	return errors.Join(err, gate.Allow(owner, id))
}

// fencesEarly reports whether the start must be blocked even before the guest has shut down for a
// planned failover. Proxmox's HA would otherwise restart it.
func (k *Reconciler) fencesEarly(r record) bool {
	job, maybe := k.departure.UnderWay(k.host.Now())
	leaving := job != 0 || maybe && r.Stopping != 0
	return leaving && k.virt.Kind() == vm.Proxmox
}

// enforceGate is updateGate, and has the hypervisor act on the result.
func (k *Reconciler) enforceGate(ctx context.Context) error {
	return errors.Join(k.updateGate(), k.host.Gate.Enforce(ctx, k.records.now().UUID.String()))
}
