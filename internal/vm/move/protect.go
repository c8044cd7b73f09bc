package move

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"libvirt.org/go/libvirtxml"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/shell"
	"github.com/redoubt-dr/redoubt/internal/states"
	"github.com/redoubt-dr/redoubt/internal/vm"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
)

const (
	// firstCopy is put off during the move: half a disk is no recovery point, and a slow link
	// would let the journal overflow.
	firstCopy = "link.first_copy"
	// maxNames is how many names are tried for a group.
	maxNames = 100
)

func (m *mover) planProtection(ctx context.Context, d *libvirt.Domain) (*plan, error) {
	o := m.options
	g, err := m.ownGroup(ctx, d)
	if err != nil {
		return nil, err
	}
	p := &plan{Direction: protect, Group: cmp.Or(g.GetId(), o.Group, plainName(m.name)), NewGroup: g == nil, AnyName: o.Group == "", Labels: o.Labels, Settings: o.Settings}
	if err := cmp.Or(redoubt.ValidName("group", p.Group), m.exclude(d)); err != nil {
		return nil, err
	}
	wanted := func(k libvirtxml.DomainDisk) bool { return writable(k) && m.servedBy(k.Source) == "" && !m.Covers(k) }
	// This comes before the refusals, whose hints have the operator give up snapshots and checkpoints.
	m.warnOfBackups(slices.DeleteFunc(everyDisk(d), func(k libvirtxml.DomainDisk) bool { return !wanted(k) }))
	if p.Disks, err = m.choose(ctx, d, wanted); err != nil {
		return nil, err
	}
	if p.NewGroup && len(p.Disks) == 0 {
		return nil, m.noDisk()
	}
	if err := m.vetVersions(ctx, d, p); err != nil {
		return nil, err
	}
	var left []string
	for i := range p.Disks {
		k := &p.Disks[i]
		k.Export = unused(k.Target, func(name string) bool { return diskOf(g, name) != nil })
		if err := m.survey(ctx, d, k); err != nil {
			return nil, err
		}
		left = append(left, k.Original)
	}
	if err := m.warnOfSharers(ctx, left, "that image will no longer receive the protected VM's writes, and libvirt will refuse to start a VM on it"); err != nil {
		return nil, err
	}
	if diskOf(g, vm.DefinitionDisk) == nil {
		p.Definition = &image{Size: vm.DefinitionSize}
	}
	return p, m.place(ctx, d, p)
}

func (m *mover) noDisk() error {
	return refusal("run virsh domblklist "+shell.Word(m.name)+" to see the VM's disks; read-only and excluded disks are not protected", "VM %s has no disk to protect", m.name)
}

// ownGroup returns the group that has disks of the machine, nil if none has.
func (m *mover) ownGroup(ctx context.Context, d *libvirt.Domain) (*adminv1.Group, error) {
	name, err := m.groupOf(d)
	if err != nil || name == "" {
		return nil, err
	}
	if cmp.Or(m.options.Group, name) != name {
		return nil, refusal("omit --group, or first end the VM's protection with redoubt vm release", "VM %s is already in group %s", m.name, name)
	}
	g, err := m.production(ctx, name)
	if other := g.GetMachine(); cmp.Or(other.GetName(), m.name) != m.name && other.State != states.VMMissing { // missing: it was renamed
		return nil, refusal("remove those disks from the VM with virsh edit "+shell.Word(m.name), "VM %s uses disks of group %s, which belongs to VM %s", m.name, name, other.Name)
	}
	return g, err
}

// survey notes what a disk is before its protection.
func (m *mover) survey(ctx context.Context, d *libvirt.Domain, k *disk) (err error) {
	old := attached(d.Config, k.Target)
	if m.Policies == nil {
		m.Policies = map[string]errorPolicy{}
	}
	if m.Formats == nil {
		m.Formats = map[string]string{}
	}
	m.Policies[k.Target] = errorPolicy{old.Driver.ErrorPolicy, old.Driver.RErrorPolicy}
	m.Formats[k.Export] = formatOf(*attached(d.Live, k.Target))
	if k.Original, err = m.virt.PathOf(ctx, old.Source); err == nil && d.State == libvirt.Off {
		err = m.vetOffline(old, k.Original)
	}
	if err != nil {
		return err
	}
	var size uint64
	// Without QEMU, libvirt resolves no volume, and misreads the size of formats such as flat VMDK.
	libvirtKnows := old.Source.Volume == nil && (formatOf(*old) == "raw" || formatOf(*old) == "qcow2")
	if d.State == libvirt.Off && !libvirtKnows {
		size, err = virtualSize(ctx, k.Original, formatOf(*old))
	} else {
		size, err = m.virt.Capacity(ctx, m.name, k.Target)
	}
	k.Image.Size = (size + 511) &^ 511 // as QEMU rounds a raw file
	return err
}

func (m *mover) protect(ctx context.Context) error {
	p := m.Plan
	if p.Socket == "" {
		if err := m.serve(context.WithoutCancel(ctx)); err != nil {
			return err
		}
	}
	// From this call on the guest waits for a daemon that is away, so no copy falls behind.
	connect := func(ctx context.Context) error { return m.virt.KeepConnected(ctx, m.name, p.Socket) }
	if err := m.transfer(ctx, connect); err != nil {
		return err
	}
	ctx = context.WithoutCancel(ctx)
	if err := connect(ctx); err != nil { // QEMU may be a new one
		return err
	}
	if err := m.recordProtection(ctx); err != nil {
		return err
	}
	if err := m.setMachine(ctx, m.name); err != nil || !p.NewGroup {
		return err
	}
	m.passed("told")
	begin := &adminv1.ChangeGroupRequest{Group: p.Group, Settings: p.Settings}
	if _, said := p.Settings[firstCopy]; !said {
		begin.Unset = []string{firstCopy}
	}
	_, err := ask(ctx, m.daemon.ChangeGroup, begin)
	return err
}

func (m *mover) setMachine(ctx context.Context, name string) error {
	r := &adminv1.SetMachineRequest{Group: m.Plan.Group, Name: name}
	if name != "" && len(m.Targets) > 0 {
		d, err := m.virt.Inspect(ctx, name)
		if err != nil {
			return err
		}
		r.Excluded = m.Current(d)
	}
	_, err := ask(ctx, m.daemon.SetMachine, r)
	return err
}

// serve gives the new images to the daemon.
func (m *mover) serve(ctx context.Context) error {
	p := m.Plan
	err := m.underFreeName(p, func() error {
		if err := m.save(); err != nil {
			return err
		}
		return m.createGroup(ctx)
	})
	if err != nil {
		return err
	}
	m.passed("served")
	g, err := m.production(ctx, p.Group)
	if err != nil {
		return err
	}
	p.Socket = diskOf(g, vm.DefinitionDisk).GetSocket()
	return m.save()
}

// underFreeName calls create, with other names in p.Group for as long as the name is taken.
func (m *mover) underFreeName(p *plan, create func() error) error {
	err := create()
	taken := err
	for n := 2; errors.Is(err, redoubt.ErrExists) && p.NewGroup && p.AnyName && n <= maxNames; n++ {
		p.Group = fmt.Sprintf("%s-%d", plainName(m.name), n)
		err = create()
	}
	if errors.Is(err, redoubt.ErrExists) && !p.AnyName {
		return &redoubt.Error{Op: "use the name given with --group", Err: err, Hint: fmt.Sprintf("choose another name, or omit --group; to free the name of a released VM's group, run at the secondary site: "+
			"redoubt group unprotect %[1]s --delete-points, then redoubt group forget %[1]s", p.Group)}
	} else if err != nil {
		return err
	}
	if taken != nil {
		m.report.Warn(fmt.Sprintf("the group is named %s, because the VM's own name is not available (%v)", p.Group, taken))
	}
	return nil
}

// createGroup makes the plan's group, or gives it what it lacks.
func (m *mover) createGroup(ctx context.Context) error {
	p := m.Plan
	r := &adminv1.CreateGroupRequest{Group: p.Group, Labels: p.Labels, Settings: map[string]string{}, OrChange: true}
	maps.Copy(r.Settings, p.Settings)
	for _, k := range p.Disks {
		r.Disks = append(r.Disks, &adminv1.ConfiguredDisk{Name: k.Export, Path: k.Image.Path, Format: "raw"})
	}
	if p.Definition != nil {
		r.Disks = append(r.Disks, &adminv1.ConfiguredDisk{Name: vm.DefinitionDisk, Path: p.Definition.Path, Format: "raw"})
	}
	if p.NewGroup {
		g, err := m.group(ctx, p.Group)
		if err != nil {
			return err
		}
		r.OrChange = diskOf(g, vm.DefinitionDisk).GetPath() == p.Definition.Path // an earlier attempt has made it
		if cmp.Or(r.Settings[firstCopy], "now") == "now" {
			r.Settings[firstCopy] = "seed"
		}
	}
	made, err := ask(ctx, m.daemon.CreateGroup, r)
	m.report.Warn(made.GetWarnings()...)
	return err
}
