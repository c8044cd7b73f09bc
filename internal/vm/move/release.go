package move

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"libvirt.org/go/libvirtxml"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/shell"
	"github.com/redoubt-dr/redoubt/internal/vm"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
)

// lastPoint is the bookmark of the last point that starts a released machine.
const lastPoint = "released"

// planRelease returns nil for a machine that is not protected.
func (m *mover) planRelease(ctx context.Context, d *libvirt.Domain) (*plan, error) {
	g, err := m.ownGroup(ctx, d)
	if err != nil || g == nil {
		return nil, err
	}
	if err := m.vetBranches(ctx, g.Id); err != nil {
		return nil, err
	}
	p := &plan{Direction: release, Group: g.Id}
	if p.Disks, err = m.choose(ctx, d, func(k libvirtxml.DomainDisk) bool { return m.servedBy(k.Source) != "" }); err != nil {
		return nil, err
	}
	for i := range p.Disks {
		k := &p.Disks[i]
		old := attached(d.Live, k.Target)
		served := diskOf(g, old.Source.Network.Name)
		if served == nil {
			return nil, refusal(fmt.Sprintf("detach the disk with virsh detach-disk %s %s --persistent", shell.Word(m.name), k.Target), "disk %s is no longer in group %s", k.Target, g.Id)
		}
		k.Export, k.Original, k.Image.Size, p.Socket = served.Name, served.Path, served.Size, served.Socket
		k.Image.Format = m.releaseFormat(k)
		if d.State == libvirt.Off {
			continue
		}
		if k.Image.Size, err = m.virt.Capacity(ctx, m.name, k.Target); err != nil { // QEMU may not have seen it grow
			return nil, err
		}
		if k.Image.Size < served.Size {
			m.report.Warn(fmt.Sprintf("disk %s has grown since the VM started; the released image gets the old size, and the added range stays only in %s", k.Target, served.Path))
		}
	}
	if err := m.vetVersions(ctx, d, p); err != nil {
		return nil, err
	}
	if err := m.vetCopyOnRead(d, p); err != nil {
		return nil, err
	}
	var stale []string
	for _, o := range m.Originals {
		stale = append(stale, o.Path)
	}
	if err := m.warnOfSharers(ctx, stale, "that image is out of date, and after redoubt vm release, Redoubt no longer prevents a VM from starting with its old data"); err != nil {
		return nil, err
	}
	if def := diskOf(g, vm.DefinitionDisk); def != nil {
		p.Definition = &image{Path: def.Path, Size: def.Size}
	}
	return p, m.place(ctx, d, p)
}

// vetBranches refuses before the copy what the deletion of the group would refuse after it.
func (m *mover) vetBranches(ctx context.Context, group string) error {
	r, err := ask(ctx, m.daemon.ListBranches, &adminv1.ListBranchesRequest{Group: group})
	for _, b := range r.GetBranches() {
		if strings.HasPrefix(b.KeptBy, "source/") {
			return refusal(fmt.Sprintf("to inspect the writes, run redoubt failover test %[1]s --branch %[2]s; to discard them, run redoubt branch drop %[1]s %[2]s at the secondary site, and wait until redoubt request list no longer shows it as pending", group, b.Id),
				"a failover lost some writes of VM %s, and this host has the only copy of them", m.name)
		}
	}
	return err
}

func (m *mover) release(ctx context.Context) error {
	if err := m.transfer(ctx, m.letGo); err != nil {
		return err
	}
	ctx = context.WithoutCancel(ctx)
	if m.Plan.hasMetadata() { // libvirt's pivot has changed the storage, but not the error policies
		if err := m.defineDestinations(ctx, m.Plan.Disks); err != nil {
			return err
		}
	}
	if err := m.virt.KeepConnected(ctx, m.name, m.Plan.Socket); err != nil { // closes what QEMU has left open
		return err
	}
	if err := m.dissolve(ctx); err != nil {
		return err
	}
	m.passed("told")
	m.Exclusions, m.Policies, m.Formats, m.Protection = libvirt.Exclusions{}, nil, nil, nil
	if m.Plan.Definition == nil {
		return nil
	}
	return m.Plan.Definition.remove(ctx)
}

// letGo ends the machine's recovery points before its disks leave the group one by one.
func (m *mover) letGo(ctx context.Context) error {
	g, err := m.production(ctx, m.Plan.Group)
	if err != nil {
		return err
	}
	if g.GetMachine().GetName() != "" {
		if _, err := ask(ctx, m.daemon.AddBookmark, &adminv1.AddBookmarkRequest{Group: g.Id, Name: lastPoint}); err != nil {
			m.report.Warn(err.Error())
		}
		if err := m.setMachine(context.WithoutCancel(ctx), ""); err != nil {
			return err
		}
	}
	for _, im := range m.Plan.newImages() { // QEMU passes no flush on to a mirror
		err = errors.Join(err, im.sync())
	}
	return err
}

// dissolve deletes the group, or takes the machine's disks out of one that has others.
func (m *mover) dissolve(ctx context.Context) error {
	g, err := m.group(ctx, m.Plan.Group)
	if err != nil || g == nil {
		return err
	}
	var ours, others []string
	for _, served := range g.Disks {
		if served.Name == vm.DefinitionDisk || slices.ContainsFunc(m.Plan.Disks, func(k disk) bool { return k.Export == served.Name }) {
			ours = append(ours, served.Name)
		} else {
			others = append(others, served.Name)
		}
	}
	if len(others) > 0 {
		m.report.Warn(fmt.Sprintf("group %[1]s is kept, because it has disks that the VM does not use (%[2]s); to remove it, run redoubt group delete %[1]s", g.Id, strings.Join(others, ", ")))
		return m.removeDisks(ctx, ours)
	}
	return m.deleteGroup(ctx, g.Id)
}

func (m *mover) deleteGroup(ctx context.Context, group string) error {
	r, err := ask(ctx, m.daemon.DeleteGroup, &adminv1.DeleteGroupRequest{Group: group})
	if errors.Is(err, redoubt.ErrState) || errors.Is(err, redoubt.ErrUnavailable) { // the way out needs no secondary
		r, err = ask(ctx, m.daemon.DeleteGroup, &adminv1.DeleteGroupRequest{Group: group, Force: true})
	}
	if err == nil {
		m.report.Warn(r.Warnings...)
		m.report.Say("group %s was deleted on this host; its recovery points remain at the secondary site", group)
	}
	return err
}
