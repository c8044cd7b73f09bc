package move

import (
	"cmp"
	"context"
	"maps"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/vm"
)

// firstCopy is put off during the move: half a disk is no recovery point, and a slow link
// would let the journal overflow.
const firstCopy = "link.first_copy"

func (m *mover) protect(ctx context.Context) error {
	p := m.Plan
	if p.Socket == "" {
		if err := m.serve(context.WithoutCancel(ctx)); err != nil {
			return err
		}
	}
	// From this call on the guest waits for a daemon that is away, so no copy falls behind.
	connect := func(ctx context.Context) error { return m.virt.KeepConnected(ctx, m.name, p.Socket) }
	if err := transfer(ctx, m.switcher, m.options.Limit, connect); err != nil {
		return err
	}
	ctx = context.WithoutCancel(ctx)
	if err := inOrder(ctx, connect, m.recordProtection); err != nil { // QEMU may be a new one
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

// serve gives the new images to the daemon.
func (m *mover) serve(ctx context.Context) error {
	p := m.Plan
	err := m.underFreeName(p, func() error {
		if err := m.save(); err != nil {
			return err
		}
		return m.fillGroup(ctx)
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

// fillGroup makes the plan's group, or gives it what it lacks.
func (m *mover) fillGroup(ctx context.Context) error {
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
	return m.createGroup(ctx, r)
}
