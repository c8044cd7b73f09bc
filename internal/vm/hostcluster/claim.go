package hostcluster

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/vm"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
)

// watch looks for another host's VM on this host. It claims the VM's group, or stops the VM if the
// group has failed over. run is as in libvirt.Domain, or 0 if the VM is not defined here.
func (m *Member) watch(ctx context.Context, e Entry, run int32, local map[redoubt.GroupID]Captured, claimed map[claim]time.Time) (err error) {
	var d *libvirt.Domain
	mattersWhileOff := e.Presence == Absent || e.FailedOver
	if !e.Unprotected && (run > 0 || run < 0 && mattersWhileOff) {
		if d, err = find(ctx, m.Hypervisor, e.VM); err != nil {
			return err
		}
	}
	c := claim{Group: e.Group, Epoch: e.Epoch, Presence: presenceOf(d)}
	if _, open := e.Claims[m.Name]; open && (d == nil || c.Presence == Off) {
		c.Presence = Absent
		return m.Call(ctx, methodClaim, c, new(bool))
	}
	if d == nil {
		return nil
	}
	if leftBehind := d.Migrated || e.FailedOver && !d.Saved; leftBehind && c.Presence == Off {
		return nil
	}
	if err := m.checkOriginal(e, d); err != nil {
		return err
	}
	if e.FailedOver && c.Presence == Off {
		m.Logger.Warn("deleting the VM's saved memory, which will not match its disks after the failback", "group", e.Group, "machine", d.Name)
		return m.Hypervisor.DropSave(ctx, d.Name)
	}
	if e.FailedOver {
		m.Logger.Warn("powering off the VM, because its group has failed over to the secondary site", "group", e.Group, "machine", d.Name)
		return m.Hypervisor.Destroy(ctx, d.Name)
	}
	layers := storageOf(d, true)
	outdated := slices.ContainsFunc(e.Storage, func(image string) bool { return !slices.Contains(layers, image) })
	if outdated && c.Presence == Off { // its points would mix old and current disks
		return nil
	}
	if err := checkUnused(e, local); err != nil || c.Presence == Moving {
		return err
	}
	if c.Run = d.Run; e.Claims[m.Name] == c.Run {
		m.claimed[c] = cmp.Or(claimed[c], time.Now())
		c.Overdue = time.Since(m.claimed[c]) >= claimTimeout
	}
	var moved bool
	if err := m.Call(ctx, methodClaim, c, &moved); err != nil || !moved {
		return err
	}
	m.Logger.Info("the VM has moved to this host, which now captures it", "group", e.Group, "machine", d.Name, "from", e.Owner)
	if m.fetch(ctx) == nil { // the report that let the claim succeed may be newer than e
		if i := slices.IndexFunc(m.listed().Entries, func(now Entry) bool { return now.GroupUUID == e.GroupUUID }); i >= 0 {
			e.CaptureProgress = m.listed().Entries[i].CaptureProgress
		}
	}
	return m.Groups.Continue(ctx, e)
}

// checkOriginal returns an error if d is only a copy of the VM of e.
func (m *Member) checkOriginal(e Entry, d *libvirt.Domain) error {
	var why string
	switch {
	case e.Clones[m.Name] == d.Run && !e.FailedOver: // it may be the original, restarted while its first host hung
		why = "both have run at the same time"
	case !slices.ContainsFunc(storageOf(d, true), func(image string) bool { return slices.Contains(e.Storage, image) }):
		why = "it uses other disks"
	default:
		return nil
	}
	return &redoubt.Error{Op: "identify VM", Object: d.Name,
		Err:  fmt.Errorf("it has the UUID of the VM that %s protects, but %s, so it counts as a clone and is not protected: %w", e.Owner, why, redoubt.ErrState),
		Hint: "give a clone its own UUID; if this is the original, run redoubt vm release on " + e.Owner + " and redoubt vm protect on " + m.Name}
}

// checkUnused returns an error if a group of this host would keep it from continuing the group of e.
func checkUnused(e Entry, local map[redoubt.GroupID]Captured) error {
	for _, c := range local {
		if (c.VM == e.VM) != (c.Group == e.Group) {
			return fmt.Errorf("group %s on this host has the same name or VM; delete one of the two groups: %w", c.Group, redoubt.ErrExists)
		}
	}
	return nil
}

func presenceOf(d *libvirt.Domain) Presence {
	switch {
	case d == nil:
		return Absent
	case d.State == libvirt.Off:
		return Off
	case d.Starting, d.Migrating:
		return Moving
	}
	return Running
}

// storageOf returns the addresses of the images that only this VM writes to. With backing it adds
// their backing images, one of which was on top before the latest external snapshot.
//
// A Proxmox VM has no clones, because its configuration is on one node. Its volumes cannot identify
// it, because a migration may rename them.
func storageOf(d *libvirt.Domain, backing bool) (images []string) {
	if d.Kind == vm.Proxmox {
		return []string{"proxmox:" + d.Name}
	}
	for _, disk := range d.Live.Devices.Disks {
		if disk.ReadOnly != nil || disk.Shareable != nil {
			continue
		}
		for i, layer := range libvirt.Layers(disk) {
			if at := libvirt.Address(layer); at != "" && (i == 0 || backing) {
				images = append(images, at)
			}
		}
	}
	return images
}
