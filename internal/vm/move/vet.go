package move

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"libvirt.org/go/libvirtxml"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/shell"
	"github.com/redoubt-dr/redoubt/internal/states"
	"github.com/redoubt-dr/redoubt/internal/vm"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
)

// groupOf names the one group that has disks of the machine, "" if none has.
func (m *mover) groupOf(d *libvirt.Domain) (group string, _ error) {
	for _, k := range everyDisk(d) {
		for depth, s := range libvirt.Layers(k) {
			switch g := m.servedBy(s); {
			case g == "":
			case depth > 0:
				return "", refusal(fmt.Sprintf("merge the overlay: virsh blockcommit %s %s --active --pivot", shell.Word(m.name), k.Target.Dev), "disk %s is an overlay on a disk of group %s", k.Target.Dev, g)
			case group != "" && g != group:
				return "", refusal("all disks of a VM must be in one group: take a disk out of one group with redoubt disk remove, and add it to the other with redoubt disk add", "VM %s has disks in two groups, %s and %s", m.name, group, g)
			default:
				group = g
			}
		}
	}
	return group, nil
}

// vetStray refuses a machine whose group has newer data than the disks that would be copied.
func (m *mover) vetStray(ctx context.Context, d *libvirt.Domain, way direction) error {
	st, err := ask(ctx, m.daemon.GetStatus, &adminv1.GetStatusRequest{})
	for _, g := range st.GetGroups() {
		switch kept := g.GetMachine(); {
		case g.Role != states.RoleSource, kept.GetName() != m.name, kept.State == states.VMMissing:
		case kept.State == vm.Held:
			return refusal(kept.Hint, "%s", kept.Problem)
		case way == protect && !m.options.AcceptDisks && strings.Contains(kept.Problem, vm.HalfMerged):
			return refusal(kept.Hint, "%s", kept.Problem)
		case way == protect && m.hasLeft(ctx, d, g.Id):
			return refusal(fmt.Sprintf("shut the VM down, and pass the output of `redoubt vm definition %[1]s` to virsh define; to stop using the group's disks instead, run redoubt group delete %[1]s", g.Id),
				"VM %s uses images that may be out of date: its current disks are those of group %s", m.name, g.Id)
		case g.ReadOnly: // before any advice to merge an overlay
			_, err = m.production(ctx, g.Id)
		}
	}
	return err
}

// hasLeft reports whether the machine is back on one of its old images, or has no disk of group.
func (m *mover) hasLeft(ctx context.Context, d *libvirt.Domain, group string) bool {
	left := true
	for _, k := range everyDisk(d) {
		path, _ := m.virt.PathOf(ctx, k.Source) // survey reports that
		excluded := m.Covers(k) || slices.Contains(m.options.Exclude, k.Target.Dev)
		if writable(k) && !excluded && m.hasOriginal(path) {
			return true
		}
		for _, s := range libvirt.Layers(k) {
			left = left && m.servedBy(s) != group
		}
	}
	return left
}

// vetMachine refuses a machine that could come back with its old disks after the move.
func (m *mover) vetMachine(ctx context.Context, d *libvirt.Domain) error {
	name := shell.Word(m.name)
	each := func(command string, items []string) string {
		var lines []string
		for _, item := range items {
			lines = append(lines, fmt.Sprintf("virsh %s %s %s --metadata", command, name, shell.Word(item)))
		}
		return "remove their metadata from libvirt, which changes no image: " + strings.Join(lines, " && ")
	}
	snapshots, checkpoints, err := m.virt.History(ctx, m.name)
	switch {
	case err != nil:
		return err
	case !d.Persistent:
		return refusal("make the VM persistent: virsh dumpxml --inactive --security-info "+name+" | virsh define /dev/stdin", "VM %s is transient, so the program that started it would start it from its old disks next time", m.name)
	case d.Saved:
		return refusal("start the VM first: virsh start "+name, "VM %s has saved memory (a managed save), which refers to its old disks", m.name)
	case len(snapshots) > 0:
		return refusal(each("snapshot-delete", snapshots), "VM %s has snapshots, which refer to its old disks", m.name)
	case len(checkpoints) > 0:
		return refusal(each("checkpoint-delete", checkpoints), "VM %s has checkpoints of incremental backups, which raw disks cannot hold", m.name)
	}
	return nil
}

// choose returns the machine's disks that are wanted, if all of them can be moved.
func (m *mover) choose(ctx context.Context, d *libvirt.Domain, wanted func(libvirtxml.DomainDisk) bool) (out []disk, _ error) {
	def, err := m.definition(ctx)
	if err != nil {
		return nil, err
	}
	for _, k := range everyDisk(d) {
		target := k.Target.Dev
		if !wanted(k) || slices.ContainsFunc(out, func(o disk) bool { return o.Target == target }) {
			continue
		}
		if err := m.vetDisk(d, k); err != nil {
			return nil, err
		}
		if err := m.vetJobs(ctx, d, target); err != nil {
			return nil, err
		}
		out = append(out, disk{Target: target, From: libvirt.Address(k.Source), XML: def.disk(target)})
	}
	if len(out) == 0 {
		return nil, nil
	}
	return out, m.vetMachine(ctx, d)
}

func (m *mover) vetDisk(d *libvirt.Domain, k libvirtxml.DomainDisk) error {
	target := k.Target.Dev
	without := "protect the VM without this disk by adding --exclude " + target
	if libvirt.Address(attached(d.Live, target).Source) != libvirt.Address(attached(d.Config, target).Source) {
		return refusal("correct the definition with virsh edit "+shell.Word(m.name)+", or shut the VM down and start it again", "disk %s of the running VM differs from the one in its definition", target)
	}
	if err := libvirt.CheckProtectable(k); err != nil {
		if libvirt.Encrypted(k) {
			without = "use encryption inside the guest instead, or " + without
		}
		return refusal(without, "%v", err)
	}
	return nil
}

// vetJobs refuses a disk that a backup or another block job is working on.
func (m *mover) vetJobs(ctx context.Context, d *libvirt.Domain, target string) error {
	if d.State == libvirt.Off {
		return nil
	}
	switch busy, backup, err := m.virt.BlockJob(ctx, m.name, target); {
	case err != nil || !busy:
		return err
	case backup:
		return refusal("wait for the backup to finish, or cancel it: virsh domjobabort "+shell.Word(m.name), "a backup of %s is running", target)
	}
	return refusal(fmt.Sprintf("wait for the job to finish, or cancel it: virsh blockjob %s %s --abort", shell.Word(m.name), target), "disk %s has a block job in progress", target)
}

// vetOffline refuses a disk that qemu-img cannot read as libvirt has QEMU read it.
func (m *mover) vetOffline(k *libvirtxml.DomainDisk, path string) error {
	sliced := func(s *libvirtxml.DomainDiskSource) bool { return s != nil && s.Slices != nil }
	if path == "" || slices.ContainsFunc(libvirt.Layers(*k), sliced) {
		return refusal("start the VM, paused if you prefer: virsh start --paused "+shell.Word(m.name), "disk %s cannot be copied while the VM is off, because only a running QEMU can read it", k.Target.Dev)
	}
	return nil
}
