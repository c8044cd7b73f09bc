package move

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/vm"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
)

// lastPoint is the bookmark of the last point that starts a released machine.
const lastPoint = "released"

func (m *mover) release(ctx context.Context) error {
	if err := transfer(ctx, m.switcher, m.options.Limit, m.endRecoveryPoints); err != nil {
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
	if err := m.leaveGroup(ctx); err != nil {
		return err
	}
	m.passed("told")
	m.Exclusions, m.Policies, m.Formats, m.Protection = libvirt.Exclusions{}, nil, nil, nil
	if m.Plan.Definition == nil {
		return nil
	}
	return m.Plan.Definition.remove(ctx)
}

// endRecoveryPoints ends the machine's recovery points before its disks leave the group one by one.
func (m *mover) endRecoveryPoints(ctx context.Context) error {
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

// leaveGroup deletes the group, or takes the machine's disks out of one that has others.
func (m *mover) leaveGroup(ctx context.Context) error {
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
		m.report.Warn(fmt.Sprintf("group %[1]s is kept, because it has disks that the VM does not use (%[2]s); to remove it, run redoubt group remove %[1]s", g.Id, strings.Join(others, ", ")))
		return m.removeDisks(ctx, m.Plan.Group, ours)
	}
	return m.deleteGroup(ctx, g.Id)
}
