package home

import (
	"context"
	"slices"

	"libvirt.org/go/libvirtxml"

	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
	"github.com/redoubt-dr/redoubt/internal/vm/storage"
)

// checkOverwritable keeps reverse replication from an image that has a protected disk's target but
// holds other data: one that was excluded, or that belongs to another domain.
func (k *Reconciler) checkOverwritable(ctx context.Context, targets []string) error {
	r := k.records.now()
	d, err := k.virt.Find(ctx, r.UUID)
	if err != nil {
		return err
	}
	all, err := k.virt.InspectAll(ctx)
	files := storage.NewHost(k.virt, k.host.Config.RunDir)
	for _, disk := range d.Config.Devices.Disks {
		target, image := disk.Target.Dev, libvirt.Address(disk.Source)
		if !slices.Contains(targets, target) {
			continue
		}
		if r.HasImage(disk) && !r.Covers(disk) {
			return trouble(d.Name, "give the disks their previous targets with "+d.Kind.Choose("virsh edit", "qm set --skiplock 1"),
				"disk %s is now %s, which was excluded from the protection and would be overwritten", target, image)
		}
		path, _ := k.virt.PathOf(ctx, disk.Source) // opening the disk reports the error
		usesImage := func(o libvirtxml.DomainDisk) bool {
			return libvirt.Writable(o) && (libvirt.HasLayer(o, image) || files.Uses(ctx, o, path))
		}
		for _, other := range all {
			if other.Config.UUID != d.Config.UUID && slices.ContainsFunc(other.Config.Devices.Disks, usesImage) {
				return trouble(d.Name, d.Kind.Choose("give each VM its own image with virsh edit, or undefine the other VM", "detach the disk from the other VM with qm disk unlink"),
					"disk %s is %s, which VM %s also uses, and would be overwritten", target, image, other.Name)
			}
		}
	}
	return err
}
