package home

// With snapshot capture, the group's disks follow those that the domain has now.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"libvirt.org/go/libvirtxml"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/vm"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
)

func hasWritable(d *libvirtxml.Domain, target string) bool {
	disk := libvirt.DiskAt(d, target)
	return disk.Target != nil && libvirt.Writable(disk)
}

// detached reports whether a captured disk is about to be removed from the group.
func (k *Reconciler) detached(d *libvirt.Domain, name string) bool {
	return k.group.Captured() && !wantsDisk(d.Live, k.records.now().Exclusions, name)
}

func wantsDisk(d *libvirtxml.Domain, excluded libvirt.Exclusions, target string) bool {
	disk := libvirt.DiskAt(d, target)
	return hasWritable(d, target) && !excluded.Covers(disk) && libvirt.CheckProtectable(disk) == nil
}

// diskChanges returns the targets that a group with these disks must add and remove. A group keeps
// its disks until the domain has one to replace them.
func diskChanges(d *libvirtxml.Domain, excluded libvirt.Exclusions, have []redoubt.Disk) (add, remove []string) {
	var kept []string
	for _, disk := range have {
		if wantsDisk(d, excluded, disk.Name) {
			kept = append(kept, disk.Name)
		} else if disk.Name != vm.DefinitionDisk {
			remove = append(remove, disk.Name)
		}
	}
	for _, disk := range d.Devices.Disks {
		if target := disk.Target.Dev; wantsDisk(d, excluded, target) && !slices.Contains(kept, target) {
			add = append(add, target)
		}
	}
	if len(kept) == 0 {
		return add, nil
	}
	return add, remove
}

// followDisks adds and removes disks in the background. A round must not wait for the list of
// groups, which in turn waits for the round while it deletes the group.
func (k *Reconciler) followDisks(ctx context.Context, d *libvirt.Domain) {
	c := &k.capture
	select {
	case c.changeErr = <-c.changing:
		c.changing = nil
	default:
	}
	if c.changing != nil || d.Starting {
		return
	}
	add, remove := diskChanges(d.Live, k.records.now().Exclusions, k.group.Disks())
	if len(add)+len(remove) == 0 {
		c.changeErr = nil
		return
	}
	result := make(chan error, 1)
	c.changing = result
	ctx = context.WithoutCancel(ctx) // the round may be that of an admin call, which returns first
	go func() {
		var err error
		for _, target := range remove {
			_, _, failed := k.host.Groups.RemoveDisk(ctx, string(k.id), target, nil)
			err = errors.Join(err, failed)
		}
		for _, target := range add {
			err = errors.Join(err, k.addDisk(ctx, target))
		}
		if result <- err; err == nil {
			k.due.Ring()
		}
	}()
}

func (k *Reconciler) addDisk(ctx context.Context, target string) error {
	size, err := k.host.machine(k.records.now().UUID).Size(ctx, target)
	if err != nil {
		return err
	}
	return k.host.Groups.AddCapturedDisk(string(k.id), target, size-size%redoubt.SectorSize)
}

// checkCapturedDisks is checkDisks for snapshot capture. A disk that is just being added is no problem.
func (k *Reconciler) checkCapturedDisks(d *libvirt.Domain) error {
	if why := k.host.Gate.Outdated(d.Live); why != "" {
		return trouble(d.Name, "give the VM its current images with virsh edit; until then, new recovery points have the outdated data", "%s", why)
	}
	excluded := k.records.now().Exclusions
	for _, disk := range d.Live.Devices.Disks {
		target := disk.Target.Dev
		if !libvirt.Writable(disk) || excluded.Covers(disk) {
			continue
		}
		why := libvirt.CheckProtectable(disk)
		if _, ours := k.nameOf(disk); !ours {
			why = cmp.Or(why, k.capture.changeErr)
		}
		if why != nil {
			all := strings.Join(append(excluded.Current(d), target), ",")
			return trouble(d.Name, fmt.Sprintf("to leave the disk out, run on %s: redoubt vm protect %s --exclude %s", k.host.Config.Name, d.Name, all), "disk %s is not protected: %w", target, why)
		}
		if !hasWritable(d.Config, target) {
			return errUndefinedDisk(d, target)
		}
		if next := pendingImage(d, disk); next != "" {
			return trouble(d.Name, "shut the VM down and start it, or undo the change with virsh edit",
				"disk %s is %s in the running VM but %s in its definition, so a failback would overwrite another image", target, libvirt.Address(disk.Source), next)
		}
	}
	for _, disk := range d.Config.Devices.Disks {
		if target := disk.Target.Dev; wantsDisk(d.Config, excluded, target) && !hasWritable(d.Live, target) {
			return trouble(d.Name, "attach the disk with virsh attach-disk --live, restart the VM, or remove the disk with virsh detach-disk --config",
				"disk %s is in the VM's definition but not attached to the running VM, so a failover would start the VM without it", target)
		}
	}
	return nil
}

// pendingImage returns the image that replaces a disk at the VM's next start, or "". A layer of the
// same disk does not count, because the two definitions may have been read during a snapshot.
func pendingImage(d *libvirt.Domain, live libvirtxml.DomainDisk) string {
	switch next := libvirt.DiskAt(d.Config, live.Target.Dev); {
	case next.Target == nil:
	case d.Saved && d.State == libvirt.Off: // cuts read the defined layers, but the VM resumes on the saved ones
		return differingLayer(next, live)
	case !libvirt.HasLayer(live, libvirt.Address(next.Source)) && !libvirt.HasLayer(next, libvirt.Address(live.Source)):
		return libvirt.Address(next.Source)
	}
	return ""
}

// differingLayer describes the first layer that a definition names and that differs from the saved one, or returns "".
func differingLayer(defined, saved libvirtxml.DomainDisk) string {
	layers := libvirt.Layers(saved) // without those that libvirt reads from the images
	for i, layer := range libvirt.Layers(defined) {
		if image := libvirt.Address(layer); i == len(layers) || image != libvirt.Address(layers[i]) {
			return cmp.Or(image, "without its backing file")
		}
	}
	return ""
}

// checkCopied returns an error while the VM has a disk that recovery points do not have yet.
func (k *Reconciler) checkCopied(d *libvirt.Domain) error {
	if add, _ := diskChanges(d.Live, k.records.now().Exclusions, k.group.Members()); k.group.Captured() && len(add) > 0 {
		return trouble(d.Name, "wait until the disk has been copied; redoubt status "+string(k.id)+" shows the progress", "the new disk %s is in no recovery point yet", add[0])
	}
	return nil
}

// vetCapturedRemoval refuses to remove a disk that would be added again. The VM does not need the group.
func (k *Reconciler) vetCapturedRemoval(ctx context.Context, disk string) error {
	if disk == "" || !k.isMachine() || k.group.MayWrite() != nil {
		return nil
	}
	d, err := k.domain(ctx)
	if err != nil || disk != vm.DefinitionDisk && k.detached(d, disk) {
		return err
	}
	return &redoubt.Error{Op: "remove disk", Object: disk, Err: fmt.Errorf("the disk is still used by VM %s: %w", d.Name, redoubt.ErrState),
		Hint: "leave a disk out with redoubt vm protect --exclude, or end the VM's protection with redoubt vm release"}
}
