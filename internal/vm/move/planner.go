package move

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"libvirt.org/go/libvirtxml"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/shell"
	"github.com/redoubt-dr/redoubt/internal/site/states"
	"github.com/redoubt-dr/redoubt/internal/vm"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
)

// planner decides whether a machine's disks may move, and where to. It changes the record only in
// memory, and nothing else.
type planner struct {
	*lockedVM
	options Options
}

// included reports whether a disk is writable, and is excluded neither by the record nor by the options.
func (pl *planner) included(k libvirtxml.DomainDisk) bool {
	return libvirt.Writable(k) && !pl.Covers(k) && !slices.Contains(pl.options.Exclude, k.Target.Dev)
}

func (pl *planner) planProtection(ctx context.Context, d *libvirt.Domain) (*plan, error) {
	o := pl.options
	g, err := pl.ownGroup(ctx, d)
	if err != nil {
		return nil, err
	}
	p := &plan{Direction: protect, Group: cmp.Or(g.GetId(), o.Group, plainName(pl.name)), NewGroup: g == nil, AnyName: o.Group == "", Labels: o.Labels, Settings: o.Settings}
	if err := cmp.Or(redoubt.ValidName("group", p.Group), pl.exclude(d)); err != nil {
		return nil, err
	}
	wanted := func(k libvirtxml.DomainDisk) bool {
		return libvirt.Writable(k) && pl.servedBy(k.Source) == "" && !pl.Covers(k)
	}
	// This comes before the refusals, whose hints have the operator give up snapshots and checkpoints.
	pl.warnOfBackups(slices.DeleteFunc(d.Disks(), func(k libvirtxml.DomainDisk) bool { return !wanted(k) }))
	if p.Disks, err = pl.choose(ctx, d, wanted); err != nil {
		return nil, err
	}
	if p.NewGroup && len(p.Disks) == 0 {
		return nil, noDisk(d)
	}
	if err := pl.checkVersions(ctx, d, p); err != nil {
		return nil, err
	}
	var left []string
	for i := range p.Disks {
		k := &p.Disks[i]
		k.Export = unused(k.Target, func(name string) bool { return diskOf(g, name) != nil })
		if err := pl.recordOriginal(ctx, d, k); err != nil {
			return nil, err
		}
		left = append(left, k.Original)
	}
	if err := pl.warnOfSharers(ctx, left, "that image will no longer receive the protected VM's writes, and libvirt will refuse to start a VM on it"); err != nil {
		return nil, err
	}
	if diskOf(g, vm.DefinitionDisk) == nil {
		p.Definition = &image{Size: vm.DefinitionSize}
	}
	return p, pl.placer(d, p).place(ctx)
}

// recordOriginal notes what a disk is before its protection.
func (pl *planner) recordOriginal(ctx context.Context, d *libvirt.Domain, k *disk) (err error) {
	old := libvirt.DiskAt(d.Config, k.Target)
	if pl.Policies == nil {
		pl.Policies = map[string]errorPolicy{}
	}
	if pl.Formats == nil {
		pl.Formats = map[string]string{}
	}
	pl.Policies[k.Target] = errorPolicy{old.Driver.ErrorPolicy, old.Driver.RErrorPolicy}
	pl.Formats[k.Export] = libvirt.Format(libvirt.DiskAt(d.Live, k.Target))
	if k.Original, err = pl.virt.PathOf(ctx, old.Source); err == nil && d.State == libvirt.Off {
		err = checkOffline(d.Name, old, k.Original)
	}
	if err != nil {
		return err
	}
	var size uint64
	// Without QEMU, libvirt resolves no volume, and misreads the size of formats such as flat VMDK.
	format := libvirt.Format(old)
	libvirtKnows := old.Source.Volume == nil && (format == "raw" || format == "qcow2")
	if d.State == libvirt.Off && !libvirtKnows {
		size, err = virtualSize(ctx, k.Original, format)
	} else {
		size, err = pl.virt.Capacity(ctx, pl.name, k.Target)
	}
	k.Image.Size = (size + 511) &^ 511 // as QEMU rounds a raw file
	return err
}

// planRelease returns nil for a machine that is not protected.
func (pl *planner) planRelease(ctx context.Context, d *libvirt.Domain) (*plan, error) {
	g, err := pl.ownGroup(ctx, d)
	if err != nil || g == nil {
		return nil, err
	}
	if err := pl.checkBranches(ctx, g.Id); err != nil {
		return nil, err
	}
	p := &plan{Direction: release, Group: g.Id}
	if p.Disks, err = pl.choose(ctx, d, func(k libvirtxml.DomainDisk) bool { return pl.servedBy(k.Source) != "" }); err != nil {
		return nil, err
	}
	for i := range p.Disks {
		k := &p.Disks[i]
		old := libvirt.DiskAt(d.Live, k.Target)
		served := diskOf(g, old.Source.Network.Name)
		if served == nil {
			return nil, refusal(fmt.Sprintf("detach the disk with virsh detach-disk %s %s --persistent", shell.Word(pl.name), k.Target), "disk %s is no longer in group %s", k.Target, g.Id)
		}
		k.Export, k.Original, k.Image.Size, p.Socket = served.Name, served.Path, served.Size, served.Socket
		k.Image.Format = pl.releaseFormat(k)
		if d.State == libvirt.Off {
			continue
		}
		if k.Image.Size, err = pl.virt.Capacity(ctx, pl.name, k.Target); err != nil { // QEMU may not have seen it grow
			return nil, err
		}
		if k.Image.Size < served.Size {
			pl.report.Warn(fmt.Sprintf("disk %s has grown since the VM started; the released image gets the old size, and the added range stays only in %s", k.Target, served.Path))
		}
	}
	if err := cmp.Or(pl.checkVersions(ctx, d, p), checkCopyOnRead(d, p)); err != nil {
		return nil, err
	}
	var stale []string
	for _, o := range pl.Originals {
		stale = append(stale, o.Path)
	}
	if err := pl.warnOfSharers(ctx, stale, "that image is out of date, and after redoubt vm release, Redoubt no longer prevents a VM from starting with its old data"); err != nil {
		return nil, err
	}
	if def := diskOf(g, vm.DefinitionDisk); def != nil {
		p.Definition = &image{Path: def.Path, Size: def.Size}
	}
	return p, pl.placer(d, p).place(ctx)
}

// ownGroup returns the group that has disks of the machine, nil if none has.
func (pl *planner) ownGroup(ctx context.Context, d *libvirt.Domain) (*adminv1.Group, error) {
	name, err := pl.groupOf(d)
	if err != nil || name == "" {
		return nil, err
	}
	if cmp.Or(pl.options.Group, name) != name {
		return nil, refusal("omit --group, or first end the VM's protection with redoubt vm release", "VM %s is already in group %s", pl.name, name)
	}
	g, err := pl.production(ctx, name)
	if other := g.GetMachine(); cmp.Or(other.GetName(), pl.name) != pl.name && other.State != states.VMMissing { // missing: it was renamed
		return nil, refusal("remove those disks from the VM with virsh edit "+shell.Word(pl.name), "VM %s uses disks of group %s, which belongs to VM %s", pl.name, name, other.Name)
	}
	return g, err
}

// choose returns the machine's disks that are wanted, if all of them can be moved.
func (pl *planner) choose(ctx context.Context, d *libvirt.Domain, wanted func(libvirtxml.DomainDisk) bool) (out []disk, _ error) {
	text, err := pl.virt.WholeXML(ctx, pl.name)
	if err != nil {
		return nil, err
	}
	def, err := libvirt.ParseTree(text)
	if err != nil {
		return nil, err
	}
	for _, k := range d.Disks() {
		target := k.Target.Dev
		if !wanted(k) || slices.ContainsFunc(out, func(o disk) bool { return o.Target == target }) {
			continue
		}
		if err := checkDisk(d, k); err != nil {
			return nil, err
		}
		if err := pl.checkJobs(ctx, d, target); err != nil {
			return nil, err
		}
		out = append(out, disk{Target: target, From: libvirt.Address(k.Source), XML: diskXML(def, target)})
	}
	if len(out) == 0 {
		return nil, nil
	}
	return out, pl.checkMachine(ctx, d)
}

// checkNewestDisks refuses a machine whose group has newer data than the disks that would be copied.
func (pl *planner) checkNewestDisks(ctx context.Context, d *libvirt.Domain, way direction) error {
	st, err := ask(ctx, pl.daemon.GetStatus, &adminv1.GetStatusRequest{})
	for _, g := range st.GetGroups() {
		switch kept := g.GetMachine(); {
		case g.Role != states.RoleSource, kept.GetName() != pl.name, kept.State == states.VMMissing:
		case kept.State == vm.Held:
			return refusal(kept.Hint, "%s", kept.Problem)
		case way == protect && !pl.options.AcceptDisks && kept.ProblemKind == vm.ProblemHalfMerged:
			return refusal(kept.Hint, "%s", kept.Problem)
		case way == protect && pl.hasLeft(ctx, d, g.Id):
			return refusal(fmt.Sprintf("shut the VM down, and pass the output of `redoubt vm definition %[1]s` to virsh define; to stop using the group's disks instead, run redoubt group remove %[1]s", g.Id),
				"VM %s uses images that may be out of date: its current disks are those of group %s", pl.name, g.Id)
		case g.ReadOnly: // before any advice to merge an overlay
			_, err = pl.production(ctx, g.Id)
		}
	}
	return err
}

// hasLeft reports whether the machine is back on one of its old images, or has no disk of group.
func (pl *planner) hasLeft(ctx context.Context, d *libvirt.Domain, group string) bool {
	left := true
	for _, k := range d.Disks() {
		path, _ := pl.virt.PathOf(ctx, k.Source) // recordOriginal reports that
		if pl.included(k) && pl.hasOriginal(path) {
			return true
		}
		for _, s := range libvirt.Layers(k) {
			left = left && pl.servedBy(s) != group
		}
	}
	return left
}

func (pl *planner) placer(d *libvirt.Domain, p *plan) *placer {
	return &placer{Host: pl.Host, domain: d, plan: p, dir: pl.options.Dir, volumeGroup: pl.options.VolumeGroup, taken: room{}}
}

// checkBranches refuses before the copy what the deletion of the group would refuse after it.
func (pl *planner) checkBranches(ctx context.Context, group string) error {
	r, err := ask(ctx, pl.daemon.ListBranches, &adminv1.ListBranchesRequest{Group: group})
	for _, b := range r.GetBranches() {
		if states.Writer(b.KeptBy).IsHost() {
			return refusal(fmt.Sprintf("to inspect the writes, run redoubt failover test %[1]s --branch %[2]s; to discard them, run redoubt branch remove %[1]s %[2]s at the secondary site, and wait until redoubt request list no longer shows it as pending", group, b.Id),
				"a failover lost some writes of VM %s, and this host has the only copy of them", pl.name)
		}
	}
	return err
}
