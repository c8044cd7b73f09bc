package move

import (
	"context"
	"errors"
	"slices"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/vm"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
)

// Cancel gives up a machine's unfinished move, if there is one, and deletes what that has made.
// It is refused once the machine uses one of the new disks.
func (h *Host) Cancel(ctx context.Context, name string) error {
	return h.withMover(ctx, name, Options{}, func(m *mover, _ *libvirt.Domain) error {
		if m.Plan == nil {
			m.report.Say("VM %s has no unfinished disk move", name)
			return nil
		}
		return m.cancel(ctx)
	})
}

func (m *mover) cancel(ctx context.Context) error {
	if m.Plan.Paused != 0 { // the pause ends even if it is too late to cancel
		if _, err := m.align(ctx); err != nil {
			return err
		}
	}
	// The second look is for a machine that was started from the new disks just then.
	if err := inOrder(ctx, m.reversible, m.abortCopies, m.reversible); err != nil {
		return err
	}
	m.Plan.Cancelled = true
	if err := m.save(); err != nil {
		return err
	}
	if m.Plan.Direction == protect {
		if err := m.unserve(ctx); err != nil {
			return err
		}
	}
	for _, im := range m.Plan.newImages() {
		if err := im.remove(ctx); err != nil {
			return err
		}
	}
	return m.finish(ctx)
}

func (m *mover) reversible(ctx context.Context) error {
	d, err := m.settled(ctx)
	if err != nil || !m.switched(d) {
		return err
	}
	return refusal("finish the move with "+m.Plan.command(m.name)+"; after that, the disks can be moved back", "VM %s already uses its new disks, and the old ones are out of date", m.name)
}

// abortCopies ends the copies, once the definition names the disks that the machine runs from.
func (m *mover) abortCopies(ctx context.Context) error {
	d, err := m.align(ctx)
	if d == nil {
		return err
	}
	for _, k := range m.Plan.Disks {
		if m.copyState(d, k) != noCopy && !m.following(d, k) {
			err = errors.Join(err, m.virt.AbortCopy(ctx, m.name, k.Target))
		}
	}
	if m.Plan.Socket != "" {
		err = errors.Join(err, m.virt.KeepConnected(ctx, m.name, m.Plan.Socket))
	}
	if m.Plan.Direction == release && m.Plan.Definition != nil && !m.switched(d) {
		err = errors.Join(err, m.setMachine(ctx, m.name))
	}
	return err
}

// unserve takes the new images from the daemon.
func (m *mover) unserve(ctx context.Context) error {
	c, err := ask(ctx, m.daemon.GetConfig, &adminv1.GetConfigRequest{Group: m.Plan.Group})
	if errors.Is(err, redoubt.ErrNotFound) {
		return nil
	} else if err != nil {
		return err
	}
	var ours []string
	for _, k := range c.Groups[0].Disks {
		if slices.ContainsFunc(m.Plan.newImages(), func(im *image) bool { return im.Path == k.Path }) {
			ours = append(ours, k.Name)
		}
	}
	if len(ours) < len(c.Groups[0].Disks) {
		if slices.Contains(ours, vm.DefinitionDisk) {
			if err := m.setMachine(ctx, ""); err != nil {
				return err
			}
		}
		return m.removeDisks(ctx, m.Plan.Group, ours)
	}
	r, err := ask(ctx, m.daemon.DeleteGroup, &adminv1.DeleteGroupRequest{Group: m.Plan.Group, Force: true})
	m.report.Warn(r.GetWarnings()...)
	if r.GetAgreed() {
		m.report.Say("to free the group's name, run at the secondary site: redoubt group forget %s", m.Plan.Group)
	}
	return err
}
