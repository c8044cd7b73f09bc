package proxmox

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
)

const (
	// stopLimit is how long qm stop has before we tell QEMU to quit.
	stopLimit = 30 * time.Second
	// shutdownReply is how long we wait for guest-shutdown, to which the agent replies only if it fails.
	shutdownReply = 3 * time.Second
)

// killAfter is how long QEMU has to end. One that flushes an unreachable disk takes minutes, and qm stop waits for it.
var killAfter = 15 * time.Second

// Start starts a VM unless it has been started.
func (c *Conn) Start(ctx context.Context, vmid string) error {
	started := func() bool { run, _ := c.Process(vmid); return run > 0 }
	if _, err := c.Config(vmid); err != nil || started() {
		return err
	}
	if err := c.qm(ctx, "start", vmid); err != nil && !started() {
		return err
	}
	if ha, err := c.haResource(vmid); ha == nil || ha["state"] == "ignored" {
		return err
	}
	// qm has only passed the request to the HA manager, which may also choose another node.
	ctx, cancel := limit(ctx, callLimit)
	defer cancel()
	err := poll(ctx, pollEvery, func() bool {
		_, err := c.Config(vmid)
		return started() || errors.Is(err, redoubt.ErrNotFound)
	})
	if err != nil {
		return &redoubt.Error{Op: "start VM", Object: vmid, Err: fmt.Errorf("the HA manager has not started it yet: %w: %w", err, redoubt.ErrUnavailable), Hint: "see ha-manager status"}
	}
	return nil
}

// Resume lets a paused or stalled VM continue, unless an operation of Proxmox has locked it.
func (c *Conn) Resume(ctx context.Context, vmid string) error {
	if err := c.Busy(vmid); err != nil {
		return err
	}
	return c.qmp(ctx, vmid, "cont", nil, nil)
}

// AskShutdown asks the guest to shut down, through its agent and by the power button. It does not
// use qm shutdown, which holds the VM's lock until the guest is off.
func (c *Conn) AskShutdown(ctx context.Context, vmid string) error {
	d, err := c.Inspect(ctx, vmid)
	if err != nil {
		return err
	}
	return c.AskPowerOff(ctx, d)
}

// AskPowerOff is the same as AskShutdown.
func (c *Conn) AskPowerOff(ctx context.Context, d *libvirt.Domain) error {
	if d.HasAgent() {
		brief, cancel := context.WithTimeout(ctx, shutdownReply)
		_ = c.Agent(brief, d.Name, "guest-shutdown", nil, nil)
		cancel()
	}
	if state, err := c.State(ctx, d.Name); state != libvirt.Running {
		return err
	}
	err := c.qmp(ctx, d.Name, "system_powerdown", nil, nil)
	if run, _ := c.Process(d.Name); run < 0 {
		return nil
	}
	return err
}

// Destroy powers a VM off, whatever lock it has. One that is off or gone is no error.
func (c *Conn) Destroy(ctx context.Context, vmid string) error {
	defer c.setEventConn(vmid, nil)
	d, err := c.Inspect(ctx, vmid)
	if errors.Is(err, redoubt.ErrNotFound) {
		return nil
	} else if err != nil || d.State == libvirt.Off {
		return err
	}
	ctx, cancel := limit(ctx, callLimit)
	defer cancel()
	c.setDestroyed(d, true)
	ended := func() bool { run, _ := c.Process(vmid); return run != d.Run }
	defer time.AfterFunc(killAfter, func() {
		if qemu, err := os.FindProcess(c.pid(vmid)); err == nil && !ended() {
			_ = qemu.Kill() // the poll below reports a failure
		}
	}).Stop()
	brief, cancelStop := context.WithTimeout(ctx, stopLimit)
	defer cancelStop()
	// qm fails if another task holds the VM's lock file. For an HA resource it only files a request.
	if err = c.qm(brief, "stop", vmid, "--skiplock", "1", "--timeout", "5"); !ended() {
		err = errors.Join(err, c.qmp(ctx, vmid, "quit", nil, nil))
	}
	if late := poll(ctx, pollEvery/4, ended); late != nil {
		c.setDestroyed(d, false)
		return &redoubt.Error{Op: "power off VM", Object: vmid, Err: errors.Join(fmt.Errorf("QEMU is still running: %w", redoubt.ErrUnavailable), err)}
	}
	return nil
}

func (c *Conn) setDestroyed(d *libvirt.Domain, destroyed bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if last := c.last[d.Name]; last.run == d.Run {
		last.destroyed = destroyed
		c.last[d.Name] = last
	}
}

// DropSave deletes the memory of a hibernated VM, so that its next start is a boot.
func (c *Conn) DropSave(ctx context.Context, vmid string) error {
	conf, err := c.Config(vmid)
	if err != nil || conf["vmstate"] == "" {
		return err
	} else if isTrue(conf["protection"]) {
		return &redoubt.Error{Op: "delete the saved memory of VM", Object: vmid, Hint: "turn that option off for now: qm set " + vmid + " --skiplock 1 --protection 0",
			Err: fmt.Errorf("the VM's hibernated memory is out of date, but its Proxmox option \"protection\" forbids deleting it: %w", redoubt.ErrState)}
	}
	return c.set(ctx, vmid, conf, "--delete", "vmstate")
}

// RenewGenerationID gives a VM that has a generation ID a new one, from its next start on.
func (c *Conn) RenewGenerationID(ctx context.Context, vmid string) error {
	conf, err := c.Config(vmid)
	if err != nil || !conf.hasGenerationID() {
		return err
	}
	return c.set(ctx, vmid, conf, "--vmgenid", "1")
}

// Undefine deletes a VM that is off. Unlike libvirt, Proxmox also deletes the volumes that the VM
// owns, so this is only for the copies that a runner has created.
func (c *Conn) Undefine(ctx context.Context, vmid string) error {
	if _, err := c.Config(vmid); err != nil {
		return err
	}
	return c.qm(ctx, "destroy", vmid, "--purge", "1")
}

// PauseAtPowerOff waits until a guest has powered off, and leaves its QEMU running. It calls ready when
// AskPowerOff may be used. In any case the caller must call Destroy or RestorePowerOff afterwards.
//
// qmeventd ends a QEMU whose guest has powered off, except while a backup of the VM is connected to it.
// We connect as a backup does. If this process dies, the connection closes and nothing remains to undo.
func (c *Conn) PauseAtPowerOff(ctx context.Context, vmid string, ready func()) (poweredOff bool, _ error) {
	failed := func(err error) (bool, error) {
		return false, &redoubt.Error{Op: "keep QEMU running for VM", Object: vmid, Err: err}
	}
	conf, err := c.Config(vmid)
	if err != nil {
		return false, err
	}
	if err := conf.busy(vmid); err != nil { // closing our connection would also end the exception for a real backup
		return false, err
	}
	run, _ := c.Process(vmid)
	conn, err := dial(ctx, c.root+"/run/qmeventd.sock")
	if err != nil {
		return failed(err)
	}
	c.setEventConn(vmid, conn)
	if _, err := fmt.Fprintf(conn, `{"vzdump":{"vmid":%q}}`, vmid); err != nil {
		return failed(err)
	}
	ready()
	err = poll(ctx, pollEvery, func() bool {
		now, running := c.observe(ctx, vmid, conf)
		same := running && now.run == run
		poweredOff = same && now.status == "shutdown"
		return poweredOff || !same
	})
	if err != nil {
		return failed(err)
	} else if !poweredOff {
		return failed(fmt.Errorf("QEMU has ended: %w", redoubt.ErrState))
	}
	return true, nil
}

// RestorePowerOff undoes PauseAtPowerOff. If the guest has powered off, Proxmox then ends its QEMU,
// so there is nothing to resume.
func (c *Conn) RestorePowerOff(_ context.Context, vmid string, _ bool) error {
	c.setEventConn(vmid, nil)
	return nil
}

// setEventConn replaces the VM's connection to qmeventd. conn may be nil.
func (c *Conn) setEventConn(vmid string, conn net.Conn) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if old := c.kept[vmid]; old != nil {
		old.Close()
	}
	c.kept[vmid] = conn
}
