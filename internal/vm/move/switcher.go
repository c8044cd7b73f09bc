package move

import (
	"context"
	"errors"
	"os"
	"os/signal"
	"slices"
	"syscall"

	"github.com/beevik/etree"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
)

// switcher changes the storage that a machine runs from, and the storage that its definition names.
type switcher struct{ *lockedVM }

// redefine changes the elements of some disks in the persistent definition, all or none.
func (s switcher) redefine(ctx context.Context, disks []disk, change func(disk, *etree.Element) error) error {
	return s.virt.Edit(ctx, s.name, func(def *etree.Document) (bool, error) {
		for _, k := range disks {
			e := diskElement(def, k.Target)
			if e == nil {
				return false, errSourceChanged(k)
			}
			if err := change(k, e); err != nil {
				return false, err
			}
		}
		return true, nil
	})
}

func (s switcher) defineDestinations(ctx context.Context, disks []disk) error {
	return s.redefine(ctx, disks, func(k disk, e *etree.Element) error { return repoint(e, s.destination(k)) })
}

// settled returns the machine once no copy is in the middle of its end.
func (s switcher) settled(ctx context.Context) (d *libvirt.Domain, err error) {
	ctx, cancel := context.WithTimeout(ctx, callLimit)
	defer cancel()
	err = until(ctx, func() (_ bool, err error) {
		d, err = s.virt.Inspect(ctx, s.name)
		return err == nil && !slices.ContainsFunc(s.Plan.Disks, func(k disk) bool { return s.copyState(d, k) == ending }), err
	})
	return d, err
}

// align makes the definition name the disks that the machine runs from, but for those that are
// following. It then ends the pause of switchPaused, and returns the machine. If only that last step
// fails, it returns both the machine and the error.
func (s switcher) align(ctx context.Context) (*libvirt.Domain, error) {
	for {
		d, err := s.settled(ctx)
		if err != nil {
			return nil, err
		}
		misaligned := s.misaligned(d)
		if len(misaligned) == 0 {
			return d, s.resume(ctx, d)
		}
		if err := s.redefine(ctx, misaligned, func(k disk, e *etree.Element) error {
			if s.arrived(d.Live, k) {
				return repoint(e, s.destination(k))
			}
			return restore(k, e)
		}); err != nil {
			return nil, err
		}
	}
}

// watch returns the machine, unless it was stopped or started, or a disk has lost its mirror.
func (s switcher) watch(ctx context.Context, was *libvirt.Domain, mirrored []disk) (*libvirt.Domain, error) {
	d, err := s.virt.Inspect(ctx, s.name)
	if err != nil {
		return nil, err
	}
	if d.Run != was.Run {
		return nil, refusal("", "the VM was stopped or started during the copy")
	}
	for _, k := range mirrored {
		if s.copyState(d, k) == noCopy {
			return nil, refusal("check whether redoubtd was stopped, and whether there is free space for "+k.Image.Path+"; see the logs of redoubtd and libvirt", "the copy of disk %s has failed", k.Target)
		}
	}
	return d, nil
}

// switchOver switches the machine to the finished copies of todo. d is the machine as it was before them.
func (s switcher) switchOver(ctx context.Context, d *libvirt.Domain, todo []disk) error {
	var mirrored []disk
	if d.State != libvirt.Off {
		mirrored = todo
	}
	if len(mirrored) > 0 && s.Plan.hasMetadata() {
		return s.switchPaused(ctx, d, todo)
	}
	if _, err := s.watch(ctx, d, mirrored); err != nil {
		return err
	}
	if err := s.defineDestinations(ctx, todo); err != nil {
		return err
	}
	s.passed("defined")
	refused := s.pivot(ctx, mirrored)
	d, err := s.settled(ctx)
	if err != nil {
		return err
	}
	return s.checkSwitched(d, refused)
}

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
func (s switcher) switchPaused(ctx context.Context, was *libvirt.Domain, todo []disk) error {
	hangUp := make(chan os.Signal, 1) // a lost terminal must not leave the guest paused
	signal.Notify(hangUp, syscall.SIGHUP)
	defer signal.Stop(hangUp)

	d, err := s.watch(ctx, was, todo)
	if err != nil {
		return err
	}
	if d.State == libvirt.Running {
		s.Plan.Paused = d.Run
		if err := s.save(); err != nil {
			return err
		}
		if err := s.virt.Suspend(ctx, s.name); err != nil {
			return err
		}
	}
	s.passed("paused")
	refused := s.pivot(ctx, todo)
	if d, err = s.align(ctx); err != nil {
		return err
	}
	s.passed("defined")
	return s.checkSwitched(d, refused)
}

// pivot tries to switch every disk, even after libvirt has refused one.
func (s switcher) pivot(ctx context.Context, disks []disk) (refused error) {
	for _, k := range disks {
		refused = errors.Join(refused, s.virt.Pivot(ctx, s.name, k.Target))
		s.passed("pivoted")
	}
	return refused
}

// checkSwitched returns an error unless d has all its new disks. refused is the result of pivot.
func (s switcher) checkSwitched(d *libvirt.Domain, refused error) error {
	if left := s.remaining(d); len(left) > 0 { // if QEMU has died, the definition counts
		return errors.Join(refusal("", "disk %s was not switched to its new storage", left[0].Target), refused)
	}
	s.passed("switched")
	return nil
}

// resume ends the pause of switchPaused, if there is one. The definition must be aligned with d.
func (s switcher) resume(ctx context.Context, d *libvirt.Domain) error {
	if s.Plan.Paused == 0 {
		return nil
	}
	if d.Run == s.Plan.Paused && d.State == libvirt.Paused {
		if err := s.virt.Resume(ctx, s.name); err != nil {
			return err
		}
	}
	s.Plan.Paused = 0
	return s.save()
}

// awaitLibvirt gives a libvirt that died while the guest was paused time to come back.
func (s switcher) awaitLibvirt(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, callLimit)
	defer cancel()
	told := false
	_ = until(ctx, func() (bool, error) { // the caller's next call reports a libvirt that stays away
		_, err := s.virt.State(ctx, s.name)
		away := errors.Is(err, redoubt.ErrUnavailable)
		if away && !told {
			s.report.Warn("the VM may be paused for the switch to its new disks, and libvirt is not responding; waiting up to two minutes to resume the VM")
			told = true
		}
		return !away, nil
	})
}
