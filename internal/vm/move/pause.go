package move

import (
	"context"
	"errors"
	"os"
	"os/signal"
	"syscall"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
)

// switchPaused switches a running machine to copies that are not all raw.
//
// QEMU keeps the metadata of such a copy in memory, and does not pass the guest's flushes on to it.
// The copy therefore lacks acknowledged writes if QEMU dies, and the definition must not name it
// before the pivot, which flushes it. After the pivot, the old disk would lack the guest's next
// write. So the guest is paused from before the pivots until the definition names the new disks:
// in between, the old disks and the flushed copies are equal.
//
// libvirt changes a disk in the definition as part of its pivot. It is therefore safe to resume
// the machine by hand if this command is killed; otherwise the next command resumes it.
func (m *mover) switchPaused(ctx context.Context, was *libvirt.Domain, todo []disk) error {
	hangUp := make(chan os.Signal, 1) // a lost terminal must not leave the guest paused
	signal.Notify(hangUp, syscall.SIGHUP)
	defer signal.Stop(hangUp)

	d, err := m.watch(ctx, was, todo)
	if err != nil {
		return err
	}
	if d.State == libvirt.Running {
		m.Plan.Paused = d.Run
		if err := m.save(); err != nil {
			return err
		}
		if err := m.virt.Suspend(ctx, m.name); err != nil {
			return err
		}
	}
	m.passed("paused")
	refused := m.pivot(ctx, todo)
	if d, err = m.align(ctx); err != nil {
		return err
	}
	if err := m.resume(ctx, d); err != nil {
		return err
	}
	m.passed("defined")
	return m.checkSwitched(d, refused)
}

// resume ends the pause of switchPaused, if there is one. d is the result of align.
func (m *mover) resume(ctx context.Context, d *libvirt.Domain) error {
	if m.Plan.Paused == 0 {
		return nil
	}
	if d.Run == m.Plan.Paused && d.State == libvirt.Paused {
		if err := m.virt.Resume(ctx, m.name); err != nil {
			return err
		}
	}
	m.Plan.Paused = 0
	return m.save()
}

// awaitLibvirt gives a libvirt that died while the guest was paused time to come back.
func (m *mover) awaitLibvirt(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, callLimit)
	defer cancel()
	told := false
	_ = until(ctx, func() (bool, error) { // the caller's next call reports a libvirt that stays away
		_, err := m.virt.State(ctx, m.name)
		away := errors.Is(err, redoubt.ErrUnavailable)
		if away && !told {
			m.report.Warn("the VM may be paused for the switch to its new disks, and libvirt is not responding; waiting up to two minutes to resume the VM")
			told = true
		}
		return !away, nil
	})
}
