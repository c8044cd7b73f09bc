package move

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"libvirt.org/go/libvirtxml"

	"github.com/redoubt-dr/redoubt/internal/base/shell"
	"github.com/redoubt-dr/redoubt/internal/vm"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
)

// groupOf names the one group that has disks of the machine, "" if none has.
func (h *Host) groupOf(d *libvirt.Domain) (group string, _ error) {
	for _, k := range d.Disks() {
		for depth, s := range libvirt.Layers(k) {
			switch g := h.servedBy(s); {
			case g == "":
			case depth > 0:
				return "", refusal(fmt.Sprintf("merge the overlay: virsh blockcommit %s %s --active --pivot", shell.Word(d.Name), k.Target.Dev), "disk %s is an overlay on a disk of group %s", k.Target.Dev, g)
			case group != "" && g != group:
				return "", refusal("all disks of a VM must be in one group: take a disk out of one group with redoubt disk remove, and add it to the other with redoubt disk add", "VM %s has disks in two groups, %s and %s", d.Name, group, g)
			default:
				group = g
			}
		}
	}
	return group, nil
}

// checkMachine refuses a machine that could come back with its old disks after the move.
func (h *Host) checkMachine(ctx context.Context, d *libvirt.Domain) error {
	name := shell.Word(d.Name)
	each := func(command string, items []string) string {
		var lines []string
		for _, item := range items {
			lines = append(lines, fmt.Sprintf("virsh %s %s %s --metadata", command, name, shell.Word(item)))
		}
		return "remove their metadata from libvirt, which changes no image: " + strings.Join(lines, " && ")
	}
	snapshots, checkpoints, err := h.virt.History(ctx, d.Name)
	switch {
	case err != nil:
		return err
	case !d.Persistent:
		return refusal("make the VM persistent: virsh dumpxml --inactive --security-info "+name+" | virsh define /dev/stdin", "VM %s is transient, so the program that started it would start it from its old disks next time", d.Name)
	case d.Saved:
		return refusal("start the VM first: virsh start "+name, "VM %s has saved memory (a managed save), which refers to its old disks", d.Name)
	case len(snapshots) > 0:
		return refusal(each("snapshot-delete", snapshots), "VM %s has snapshots, which refer to its old disks", d.Name)
	case len(checkpoints) > 0:
		return refusal(each("checkpoint-delete", checkpoints), "VM %s has checkpoints of incremental backups, which raw disks cannot hold", d.Name)
	}
	return nil
}

func checkDisk(d *libvirt.Domain, k libvirtxml.DomainDisk) error {
	target := k.Target.Dev
	without := "protect the VM without this disk by adding --exclude " + target
	if addressAt(d.Live, target) != addressAt(d.Config, target) {
		return refusal("correct the definition with virsh edit "+shell.Word(d.Name)+", or shut the VM down and start it again", "disk %s of the running VM differs from the one in its definition", target)
	}
	if err := libvirt.CheckProtectable(k); err != nil {
		if libvirt.Encrypted(k) {
			without = "use encryption inside the guest instead, or " + without
		}
		return refusal(without, "%v", err)
	}
	return nil
}

// checkJobs refuses a disk that a backup or another block job is working on.
func (h *Host) checkJobs(ctx context.Context, d *libvirt.Domain, target string) error {
	if d.State == libvirt.Off {
		return nil
	}
	switch busy, backup, err := h.virt.BlockJob(ctx, d.Name, target); {
	case err != nil || !busy:
		return err
	case backup:
		return refusal("wait for the backup to finish, or cancel it: virsh domjobabort "+shell.Word(d.Name), "a backup of %s is running", target)
	}
	return refusal(fmt.Sprintf("wait for the job to finish, or cancel it: virsh blockjob %s %s --abort", shell.Word(d.Name), target), "disk %s has a block job in progress", target)
}

// checkOffline refuses a disk that qemu-img cannot read as libvirt has QEMU read it.
func checkOffline(name string, k libvirtxml.DomainDisk, path string) error {
	sliced := func(s *libvirtxml.DomainDiskSource) bool { return s != nil && s.Slices != nil }
	if path == "" || slices.ContainsFunc(libvirt.Layers(k), sliced) {
		return refusal("start the VM, paused if you prefer: virsh start --paused "+shell.Word(name), "disk %s cannot be copied while the VM is off, because only a running QEMU can read it", k.Target.Dev)
	}
	return nil
}

// checkCopyOnRead refuses the live release of a disk with copy_on_read. A pivot leaves libvirt's
// copy-on-read filter on the old storage, which QEMU then cannot close. Once the group is gone,
// QEMU hangs at the guest's shutdown while it tries to connect to the export again.
func checkCopyOnRead(d *libvirt.Domain, p *plan) error {
	if d.State == libvirt.Off {
		return nil
	}
	for _, k := range p.Disks {
		if driver := libvirt.DiskAt(d.Live, k.Target).Driver; driver != nil && driver.CopyOnRead == "on" {
			return refusal("shut the VM down (virsh shutdown "+shell.Word(d.Name)+") and run this command again",
				"disk %s has copy_on_read, and libvirt cannot switch such a disk to other storage while %s is running", k.Target, d.Name)
		}
	}
	return nil
}

func listDisksHint(d *libvirt.Domain) string {
	return "run " + d.Kind.Choose("virsh domblklist ", "qm config ") + shell.Word(d.Name) + " to see the VM's disks"
}

func noDisk(d *libvirt.Domain) error {
	return refusal(listDisksHint(d)+"; read-only and excluded disks are not protected", "VM %s has no disk to protect", d.Name)
}

// checkVersions refuses a host that is too old for protection. A release is always attempted.
func (h *Host) checkVersions(ctx context.Context, d *libvirt.Domain, p *plan) error {
	if d.Kind == vm.Proxmox { // the capturer checks its release
		return nil
	}
	v, err := h.virt.Versions(ctx)
	if err != nil {
		return err
	}
	if err := v.Check(); err != nil && p.Direction == protect {
		return tooOld(err)
	}
	if len(p.Disks) > 0 && d.State == libvirt.Running && !v.CopiesUnderLoad() {
		h.report.Warn(fmt.Sprintf("with QEMU %s, a disk copy makes no progress while the guest is writing; if the copy stalls, %s", v.QEMU, stallHint(d.Name)))
	}
	return nil
}

func tooOld(err error) error {
	return refusal("upgrade this host; docs/guides/hypervisors.md lists the supported versions", "%v", err)
}

func (h *Host) checkSource(ctx context.Context, d *libvirt.Domain, k libvirtxml.DomainDisk) error {
	if err := checkDisk(d, k); err != nil {
		return err
	}
	if d.State != libvirt.Off {
		return h.checkJobs(ctx, d, k.Target.Dev)
	}
	path, err := h.virt.PathOf(ctx, k.Source)
	if err != nil {
		return err
	}
	return checkOffline(d.Name, k, path)
}
