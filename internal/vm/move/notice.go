package move

import (
	"context"
	"fmt"
	"slices"

	"libvirt.org/go/libvirtxml"

	"github.com/redoubt-dr/redoubt/internal/base/shell"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
)

// warnOfBackups says what stops working once disks have been moved onto the daemon's exports.
func (pl *planner) warnOfBackups(disks []libvirtxml.DomainDisk) {
	if len(disks) == 0 {
		return
	}
	lost := []string{
		"backups with virtnbdbackup, in all of its modes",
		"scripts that copy the image files (they would copy the old images, which no longer receive the VM's writes)",
		"external snapshots and backup-begin, unless they name a target file for each disk",
		"virt-clone, live migration and blockresize",
	}
	if slices.ContainsFunc(disks, func(k libvirtxml.DomainDisk) bool { return libvirt.Format(k) == "qcow2" }) {
		lost = slices.Insert(lost, 0, "internal snapshots, such as those of virt-manager", "libvirt checkpoints, and the incremental backups that use them")
	}
	pl.report.Warn(fmt.Sprintf("while %s is protected, its disks are raw NBD exports, and these backups and snapshots stop working:", pl.name))
	for _, item := range lost {
		pl.report.Warn("  - " + item)
	}
	pl.report.Warn("use bookmarks and redoubt export instead (see docs/guides/virtual-machines.md); these tools work again after redoubt vm release")
}

// warnOfSharers names the other machines that write to an image that the plan leaves behind.
func (pl *planner) warnOfSharers(ctx context.Context, paths []string, consequence string) error {
	if len(paths) == 0 {
		return nil
	}
	all, err := pl.virt.InspectAll(ctx)
	for _, d := range all {
		if d.Name == pl.name {
			continue
		}
		for _, k := range d.Config.Devices.Disks {
			path, _ := pl.virt.PathOf(ctx, k.Source) // a volume that cannot be found is none of these
			if libvirt.Writable(k) && slices.ContainsFunc(paths, func(old string) bool { return sameFile(old, path) }) {
				pl.report.Warn(fmt.Sprintf("VM %s also uses the image %s, which VM %s no longer uses after this move: %s", d.Name, path, pl.name, consequence))
			}
		}
	}
	return err
}

func stallHint(name string) string {
	return fmt.Sprintf("pause the VM until the copy is done (virsh suspend %s), or move its disks while it is shut down", shell.Word(name))
}
