package libvirt

// libvirt kills QEMU when its guest powers off, and does not implement <on_poweroff>preserve. With
// <on_poweroff>restart it resets the machine instead, which can then be paused in its firmware. Only the
// running domain gets that action, together with a mark in its metadata. The mark stays with the action
// through a migration or a save, so whichever daemon finds it can undo the change.

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	golibvirt "github.com/digitalocean/go-libvirt"
)

const (
	powerOffMark = "urn:redoubt:pause-at-poweroff"
	// firmwareTime is how long after a reset a guest is taken to be still in its firmware.
	firmwareTime = 2 * time.Second
)

// CanPauseAtPowerOff reports whether the running domain's lifecycle actions allow PauseAtPowerOff.
func (d *Domain) CanPauseAtPowerOff() bool {
	return d.PausesAtPowerOff() || d.Live.OnPoweroff == "destroy" && d.Live.OnReboot == "restart"
}

// PausesAtPowerOff reports whether the domain needs RestorePowerOff.
func (d *Domain) PausesAtPowerOff() bool {
	return d.State != Off && d.Live.Metadata != nil && strings.Contains(d.Live.Metadata.XML, powerOffMark)
}

// PauseAtPowerOff waits until a guest has powered off, and leaves its QEMU paused. It calls ready when
// AskPowerOff may be used. poweredOff is valid with an error too, and the domain may then be paused.
// In any case the caller must call Destroy or RestorePowerOff afterwards.
func (c *Conn) PauseAtPowerOff(ctx context.Context, name string, ready func()) (poweredOff bool, _ error) {
	// A change is never abandoned, because it could then take effect after RestorePowerOff.
	change := func(f func(*golibvirt.Libvirt, golibvirt.Domain) error) error {
		return c.onDomain(context.WithoutCancel(ctx), "keep QEMU running for VM", name, f)
	}
	watch, cancel := context.WithTimeout(ctx, watchLimit)
	defer cancel()
	err := c.call(watch, "wait for the shutdown of VM", name, func(l *golibvirt.Libvirt) error {
		subscription, unsubscribe := context.WithCancel(watch)
		defer unsubscribe()
		events, err := l.SubscribeQEMUEvents(subscription, name)
		if err != nil {
			return err
		}
		defer func() {
			unsubscribe()
			for range events { // the library blocks until its last event is received
			}
		}()
		if err := change(restartAtPowerOff); err != nil {
			return err
		}
		ready()
		for e := range events {
			if poweredOff = poweredOff || e.Event == "SHUTDOWN"; poweredOff && e.Event == "RESET" {
				reset := time.Unix(int64(e.Seconds), int64(e.Microseconds)*1000)
				return change(func(l *golibvirt.Libvirt, d golibvirt.Domain) error { return pauseInFirmware(l, d, reset) })
			}
		}
		return golibvirt.ErrInterrupted
	})
	return poweredOff, err
}

func restartAtPowerOff(l *golibvirt.Libvirt, d golibvirt.Domain) error {
	if err := setPowerOffMark(l, d, golibvirt.OptString{"<poweroff/>"}); err != nil {
		return err
	}
	return setPowerOffAction(l, d, golibvirt.DomainLifecycleActionRestart)
}

func pauseInFirmware(l *golibvirt.Libvirt, d golibvirt.Domain, reset time.Time) error {
	if err := l.DomainSuspend(d); err != nil {
		return err
	}
	if ran := time.Since(reset); ran > firmwareTime {
		return fmt.Errorf("the guest was paused only %s after its reset, and may have begun to boot", ran.Round(time.Millisecond))
	}
	return setPowerOffAction(l, d, golibvirt.DomainLifecycleActionDestroy) // or libvirt would try to reset a QEMU that is exiting
}

// RestorePowerOff undoes PauseAtPowerOff. With resume, a guest that is paused continues.
func (c *Conn) RestorePowerOff(ctx context.Context, name string, resume bool) error {
	return c.onDomain(ctx, "restore the on_poweroff action of VM", name, func(l *golibvirt.Libvirt, d golibvirt.Domain) error {
		state, err := stateOf(l, d)
		if err != nil || state == Off {
			return err
		}
		err = setPowerOffAction(l, d, golibvirt.DomainLifecycleActionDestroy)
		if resume && state == Paused {
			err = errors.Join(err, l.DomainResume(d))
		}
		if err != nil {
			return err
		}
		return setPowerOffMark(l, d, nil)
	})
}

func setPowerOffAction(l *golibvirt.Libvirt, d golibvirt.Domain, action golibvirt.DomainLifecycleAction) error {
	return l.DomainSetLifecycleAction(d, uint32(golibvirt.DomainLifecyclePoweroff), uint32(action), golibvirt.DomainAffectLive)
}

func setPowerOffMark(l *golibvirt.Libvirt, d golibvirt.Domain, element golibvirt.OptString) error {
	return l.DomainSetMetadata(d, int32(golibvirt.DomainMetadataElement), element, golibvirt.OptString{"redoubt"}, golibvirt.OptString{powerOffMark}, golibvirt.DomainAffectLive)
}

// AskPowerOff is AskShutdown during PauseAtPowerOff, when libvirt would ask the guest to reboot.
func (c *Conn) AskPowerOff(ctx context.Context, d *Domain) error {
	if d.HasAgent() {
		_ = c.Agent(ctx, d.Name, "guest-shutdown", nil, nil) // the agent does not reply if it succeeds
	}
	if state, err := c.State(ctx, d.Name); state != Running {
		return err
	}
	return c.QMP(ctx, d.Name, "system_powerdown", nil, nil)
}

// StartPaused starts QEMU for a domain that is off. The guest does not run until Resume.
func (c *Conn) StartPaused(ctx context.Context, name string) error {
	return c.onDomain(ctx, "start VM", name, func(l *golibvirt.Libvirt, d golibvirt.Domain) error {
		if s, err := stateOf(l, d); s != Off {
			return err
		}
		_, err := l.DomainCreateWithFlags(d, uint32(golibvirt.DomainStartPaused))
		return err
	})
}

// NeverRan reports whether it is certain that a guest has not run since StartPaused.
func (c *Conn) NeverRan(ctx context.Context, name string) bool {
	var answer struct{ Status string }
	return c.QMP(ctx, name, "query-status", nil, &answer) == nil && answer.Status == "prelaunch"
}
