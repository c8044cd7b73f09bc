package home

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"

	"libvirt.org/go/libvirtxml"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/vm"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
)

var (
	errHeld          = errors.New("the VM is not started")
	errStaleOverlays = errors.New("the other site has written to the disks beneath any overlay")
)

// domainOf returns as much of a stored definition's domain as can be parsed.
func domainOf(def *vm.Definition) *libvirtxml.Domain {
	d, _ := libvirt.Parse(def.XML)
	return d
}

// hold returns errHeld unless the domain has exactly the disks of the definition that came back.
// unchanged says that the group's disks are as this host left them.
func (k *Reconciler) hold(d *libvirt.Domain, def *vm.Definition, unchanged bool) error {
	want, defined := k.storage(domainOf(def)), k.storage(d.Config)
	// An unprotected disk may have been detached since: the other site ran without it, too.
	maps.DeleteFunc(want, func(target, _ string) bool { return defined[target] == "" })
	for _, disk := range def.Disks {
		want[disk.Target] = "export " + disk.Name
	}
	hint, held := explainHold(k.id, d.State, unchanged)
	for _, has := range []map[string]string{defined, k.storage(d.Live)} {
		for _, target := range slices.Concat(slices.Sorted(maps.Keys(want)), slices.Sorted(maps.Keys(has))) {
			if has[target] != want[target] {
				return trouble(d.Name, hint, "%w: its disk %q is %q on this host, but %q in the definition stored with the group's disks",
					held, target, cmp.Or(has[target], "absent"), cmp.Or(want[target], "absent"))
			}
		}
	}
	return nil
}

// explainHold returns the hint and the cause for hold.
func explainHold(id redoubt.GroupID, state libvirt.State, unchanged bool) (hint string, held error) {
	hint = fmt.Sprintf("correct the VM's definition first: with the VM off, pass the output of `redoubt vm definition %s` to virsh define, which changes no image. ", id)
	held = errHeld
	if state != libvirt.Off {
		held = redoubt.NewRemoteError("the VM was started by hand, on the wrong disks", errHeld)
	}
	if unchanged {
		hint += "Do not delete the disks that the VM has now, because they may hold newer writes. To keep the writes in a snapshot overlay, start the VM with virsh start and merge the overlay"
	} else {
		hint += "Do not start it before, and merge no overlay: that would overwrite what the other site wrote"
		held = redoubt.NewRemoteError(held.Error(), errHeld, errStaleOverlays)
	}
	return hint, held
}

// holdIfExchanged is hold for snapshot capture. A failback writes disks by their targets, but the
// guest knows them by their addresses, and must not find one disk in the place of another.
// On Proxmox a target is the address, so there is nothing to check.
func holdIfExchanged(d *libvirt.Domain, def *vm.Definition) error {
	for _, was := range domainOf(def).Devices.Disks {
		if was.Address == nil || was.Target == nil || !slices.ContainsFunc(def.Disks, func(k vm.Disk) bool { return k.Target == was.Target.Dev }) {
			continue
		}
		for _, now := range d.Config.Devices.Disks {
			if now.Target.Dev != was.Target.Dev && now.Target.Bus == was.Target.Bus && reflect.DeepEqual(now.Address, was.Address) {
				return trouble(d.Name, "with virsh edit, give each target the <address> that redoubt vm definition prints, and leave its <source> as it is",
					"%w: disk %s has the address at which the guest expects disk %s", errHeld, now.Target.Dev, was.Target.Dev)
			}
		}
	}
	return nil
}

// storage says, by target, what is behind the disks that a domain writes to and that are not excluded.
func (k *Reconciler) storage(d *libvirtxml.Domain) map[string]string {
	out, excluded := map[string]string{}, k.records.now().Exclusions
	for _, disk := range d.Devices.Disks {
		switch {
		case disk.Target == nil, disk.Source == nil:
		case libvirt.IsExport(disk.Source, k.socket):
			out[disk.Target.Dev] = "export " + disk.Source.Network.Name
		case !libvirt.Writable(disk), excluded.Covers(disk):
		case disk.Source.File != nil, disk.Source.Block != nil:
			out[disk.Target.Dev] = libvirt.Address(disk.Source)
		default:
			out[disk.Target.Dev] = "unprotected"
		}
	}
	return out
}
