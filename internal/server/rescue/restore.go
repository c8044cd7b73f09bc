package rescue

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/server"
	"github.com/redoubt-dr/redoubt/internal/site/config"
	"github.com/redoubt-dr/redoubt/internal/site/states"
	"github.com/redoubt-dr/redoubt/internal/vm"
	"github.com/redoubt-dr/redoubt/source"
)

// confirmWait is how long the restart waits for the secondary site to confirm the failback.
const confirmWait = time.Minute

// sendWait is how long the restart waits for the secondary site to record the proof.
const sendWait = 5 * time.Second

const poll = 200 * time.Millisecond

// restore is the part of a Session that needs the daemon.
type restore struct {
	*Session
	Daemon
	cfg *config.Config

	// These do not change once the group exists.
	was        server.Description
	groupDisks []redoubt.Disk
	here       server.Hardware
	targets    []target
	tenant     *tenant
}

func (r *restore) run(ctx context.Context) (start bool, _ error) {
	for _, step := range []func(context.Context) error{r.findServer, r.chooseDisks, r.adopt} {
		if err := r.retry(ctx, step); err != nil {
			return false, err
		}
	}
	// Once the new group has learnt of the failover, the site has this computer's address.
	t := r.tenant
	for t.group.Role().Mode == source.ModeWriter {
		if err := uptime.Sleep(ctx, poll); err != nil {
			return false, err
		}
	}
	if r.Managed {
		r.Console.print("Ready. The secondary site performs the remaining steps.")
	} else {
		r.Console.print("Remove the rescue image now, so that the next start is from the disks.\nReady. On a node, run:\n  redoubt reverse %[1]s --wait\n  redoubt failback %[1]s", r.was.Group)
	}
	if err := r.awaitFailback(ctx, t); err != nil {
		return false, err
	}
	return r.finish(ctx, t)
}

// findServer fails unless the server's failover is committed, and this computer can start it.
func (r *restore) findServer(ctx context.Context) error {
	const op = "restore the server"
	if err := r.Groups.Sync(ctx); err != nil {
		return err
	}
	var found []server.SiteStatus
	var committed bool
	for _, w := range r.Groups.Waiting() {
		if r.Group != "" && w.Name != r.Group {
			continue
		}
		status, err := server.AskSite(ctx, r.Call, redoubt.GroupID(w.Name))
		if err != nil {
			return err
		}
		if status.Description != nil {
			found, committed = append(found, status), w.FailedOver && status.FailedOver
		}
	}
	if len(found) != 1 {
		return refuse(op, "check the name in the token, and the image's --group", "the secondary site has %d matching server groups of host %s", len(found), r.cfg.Name)
	}
	r.was, r.groupDisks = *found[0].Description, found[0].GroupDisks
	if !committed {
		return refuse(op, "no disk was changed; the rescue continues after a failover and redoubt failover commit "+string(r.was.Group), "group %s has no committed failover", r.was.Group)
	}
	var err error
	if r.here, err = r.Computer.Hardware(); err == nil && r.here.UEFI != r.was.Hardware.UEFI {
		firmware := map[bool]string{false: "BIOS", true: "UEFI"}
		return refuse(op, "change the boot mode in the firmware's settings, and start the image again with a new token",
			"the server starts with %s, but this computer was started with %s", firmware[r.was.Hardware.UEFI], firmware[r.here.UEFI])
	}
	return err
}

func (r *restore) adopt(ctx context.Context) error {
	var disks []redoubt.Disk
	for _, t := range r.targets {
		disks = append(disks, redoubt.Disk{Name: t.want.Name, Size: t.want.Size})
	}
	return r.Groups.AdoptCaptured(ctx, string(r.was.Group), disks, map[string]string{
		config.KeyCaptureMode: config.CaptureSnapshot, config.KeyCaptureServer: "true",
		"verify.rate": "16GiB", // nothing else uses the disks
	})
}

// description returns the server as it will be on this computer.
func (r *restore) description() server.Description {
	d := server.Description{Group: r.was.Group, Hardware: r.was.Hardware, Restored: true}
	d.Hardware.ID, d.Hardware.BootDevice = r.here.ID, ""
	d.Hardware.SecureBoot, d.Hardware.Revocations = r.here.SecureBoot, r.here.Revocations
	for _, t := range r.targets {
		disk := t.disk
		disk.Name, disk.ContentID = t.want.Name, t.want.ContentID
		if d.Disks = append(d.Disks, disk); t.want.Device == r.was.Hardware.BootDevice {
			d.Hardware.BootDevice = disk.Device
		}
	}
	return d
}

// awaitFailback shows the progress until the group has become the writer, which syncs and closes the disks.
func (r *restore) awaitFailback(ctx context.Context, t *tenant) error {
	for {
		st := t.group.Status()
		switch err := t.group.Blocked(); {
		case st.Role.Mode == source.ModeWriter && !t.opened.Load():
			return refuse("restore the server", "run redoubt status on a node", "group %s has left the secondary site without a failback to this computer", r.was.Group)
		case st.Role.Mode == source.ModeWriter:
			return nil
		case err != nil:
			r.Console.printError(err)
		case st.Role.Mode == source.ModeReplica && st.Whole:
			r.Console.print("The differences have been copied. Waiting for the failback.")
		case st.Role.Mode == source.ModeReplica:
			r.Console.print("Comparing the disks and copying the differences.")
		}
		if err := uptime.Sleep(ctx, poll); err != nil {
			return err
		}
	}
}

// finish prepares the start of the server, and waits until the site has seen that. The disks are
// production by now, so a problem is reported, and the start is tried anyway.
func (r *restore) finish(ctx context.Context, t *tenant) (start bool, _ error) {
	r.Console.print("The failback is complete.")
	start, state := true, states.VMRestarting
	if v, ok := t.group.Volume(vm.DefinitionDisk); ok {
		if def, err := vm.Read(vm.OnVolume(v)); err == nil && def.StayOff {
			start, state = false, states.VMOff
		}
	}
	var problem error
	if r.here.UEFI {
		if err := restoreBootEntry(r.Computer.Path(efiVariables), r.was.Hardware.BootEntry); err != nil {
			problem = &redoubt.Error{Op: "restore the UEFI boot entry", Err: err, Hint: "if the server does not start, choose its disk in the firmware's boot menu"}
			r.Console.printError(problem)
		}
	}
	r.sendProof(ctx, t.group.ProvenAt())
	r.announceShutdown(ctx, t.group.Head())
	t.show(state, problem)
	select {
	case <-t.confirmed:
	case <-time.After(confirmWait):
	case <-ctx.Done():
	}
	return start, ctx.Err()
}

// sendProof tells the site what the disks hold, so that the server need not compare them when it starts.
func (r *restore) sendProof(ctx context.Context, at redoubt.Position) {
	if at.IsZero() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, sendWait)
	defer cancel()
	d := r.description()
	d.Proven = at
	if err := d.Send(ctx, r.Call); err != nil {
		r.Console.print("The server will compare its disks after it starts, because the secondary site could not record their verification: %v", err)
	}
}

// risks lists what may keep the server from working on this computer.
func (r *restore) risks() (list []string) {
	for _, nic := range r.was.Hardware.NICs {
		if !slices.ContainsFunc(r.here.NICs, func(n server.NIC) bool { return n.MAC == nic.MAC }) {
			list = append(list, fmt.Sprintf("no network card here has the MAC address %s of %s; if the server starts without its network, "+
				"put the new card's name and MAC address into its network configuration", nic.MAC, nic.Name))
		}
	}
	return list
}
