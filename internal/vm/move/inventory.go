package move

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/errtext"
	"github.com/redoubt-dr/redoubt/internal/site/config"
	"github.com/redoubt-dr/redoubt/internal/site/states"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
)

// ListLimit bounds Inventory. Machines that were not examined in time are listed without the
// obstacles that libvirt would have reported, and Protect refuses them.
const ListLimit = 8 * time.Second

// Inventory lists the host's machines. A failure is reported in the result.
func (r *Remote) Inventory(ctx context.Context) *adminv1.HostInventory {
	ctx, cancel := context.WithTimeout(ctx, ListLimit)
	defer cancel()
	out := &adminv1.HostInventory{Host: r.cfg.Name, State: states.InventoryListed, ProtectAllowed: r.cfg.Libvirt.AllowRemoteProtect, SnapshotCapture: true, Hypervisor: string(r.virt.Kind())}
	h := daemonHost(r.cfg, r.virt, &attempt{})
	if !r.virt.Present() && r.cfg.Libvirt.Socket == "" {
		out.State = states.InventoryNoLibvirt
		return out
	}
	// The attempts are read first, so that a move that ends meanwhile is not taken for one that failed.
	r.mu.Lock()
	running, latest := r.running, maps.Clone(r.latest)
	r.mu.Unlock()
	all, err := r.virt.InspectAll(ctx)
	var versions libvirt.Versions
	if err == nil && h.proxmox() == nil {
		versions, err = h.virt.Versions(ctx)
	}
	var groups *adminv1.GetConfigResponse
	if err == nil {
		err = r.withHost(h.report, func(h *Host) (err error) {
			groups, err = h.configFor(ctx, all...)
			return err
		})
	}
	if err != nil {
		out.State, out.Problem, out.Hint = states.InventoryFailed, errtext.Describe(err), redoubt.Hint(err)
		return out
	}
	if !out.ProtectAllowed {
		out.AllowHint = r.allowHint(protect)
	}
	for _, d := range all {
		one := h.examine(ctx, d, versions, groups)
		moving := running
		if !moving.moves(d.Name) {
			moving = r.current()
		}
		if moving.moves(d.Name) {
			addProgress(one, moving)
		} else if a := latest[d.Name]; a != nil {
			addResult(one, a)
		}
		out.Machines = append(out.Machines, one)
	}
	return out
}

// protections has what a machine is listed as during a move, after a failure, and after success.
var protections = map[direction]struct{ moving, failed, done string }{
	protect: {states.MachineProtecting, states.MachineFailed, states.MachineProtected},
	release: {states.MachineReleasing, states.MachineReleaseFailed, states.MachineUnprotected},
}

func addProgress(out *adminv1.InventoryMachine, a *attempt) {
	p := a.snapshot()
	out.Protection, out.Problem, out.Hint = protections[a.way].moving, "", ""
	out.DoneBytes, out.TotalBytes, out.Warnings = p.done, p.total, p.warnings
}

// addResult adds what has become of the latest attempt to move a machine's disks.
func addResult(out *adminv1.InventoryMachine, a *attempt) {
	p := a.snapshot()
	out.Warnings = p.warnings
	switch {
	case p.err == nil:
	case out.Protection == protections[a.way].done:
		a.update(func(p *progress) { p.err = nil }) // It was finished on the host.
	case out.Protection != states.MachineBlocked && out.Protection != states.MachineMoving:
		out.Protection = protections[a.way].failed
		out.Problem, out.Hint = explain(p.err)
	}
}

// examine describes a machine by what libvirt and its record say.
func (h *Host) examine(ctx context.Context, d *libvirt.Domain, versions libvirt.Versions, groups *adminv1.GetConfigResponse) *adminv1.InventoryMachine {
	described := h.describe(ctx, d, groups)
	out := &adminv1.InventoryMachine{Name: d.Name, Title: described.Title, State: described.State, Group: described.Group}
	if out.Group != "" {
		out.Capture = cmp.Or(described.Capture, config.CaptureContinuous)
	}
	r, obstacle := readRecord(h.recordPath(d))
	for _, k := range described.Disks {
		out.Disks = append(out.Disks, &adminv1.InventoryDisk{Target: k.Target, Source: k.Source, Protected: k.Protected, Excluded: k.Excluded})
	}
	missing := slices.DeleteFunc(slices.Clone(out.Disks), func(k *adminv1.InventoryDisk) bool { return k.Protected || k.Excluded })
	switch {
	case r.Plan != nil && r.Plan.By == "":
		out.Protection = states.MachineMoving
		return out
	case r.Plan != nil:
		out.Protection, out.Problem = protections[r.Plan.Direction].failed, "the move of the VM's disks was interrupted"
		out.Hint = r.Plan.command(d.Name) + " continues the move; add --cancel to cancel it"
		return out
	case out.Group != "" && len(missing) == 0:
		out.Protection = states.MachineProtected
		return out
	case out.Capture == config.CaptureSnapshot: // the group's status says why a disk is not added
		out.Protection = states.MachinePartial
		return out
	}
	protectable := func(k *adminv1.InventoryDisk) bool {
		return libvirt.CheckProtectable(libvirt.DiskAt(d.Live, k.Target)) == nil
	}
	out.SnapshotPossible = out.Group == "" && !d.Migrated && slices.ContainsFunc(missing, protectable)
	if p := h.proxmox(); p != nil {
		obstacle = cmp.Or(obstacle, findProxmoxObstacle(ctx, p, d, missing))
		out.SnapshotPossible = out.SnapshotPossible && obstacle == nil
	} else {
		if err := versions.Check(); err != nil {
			obstacle, out.SnapshotPossible = tooOld(err), false
		}
		obstacle = cmp.Or(obstacle, h.findObstacle(ctx, d, missing))
	}
	switch {
	case out.Group != "":
		out.Protection = states.MachinePartial
	case obstacle != nil:
		out.Protection = states.MachineBlocked
	default:
		out.Protection = states.MachineUnprotected
	}
	if obstacle != nil {
		out.Problem, out.Hint = explain(obstacle)
	}
	return out
}

// findObstacle returns the first reason for which Protect would refuse to move these disks, and
// gives each disk its own reason. It reads no image, so it does not check for free space.
func (h *Host) findObstacle(ctx context.Context, d *libvirt.Domain, disks []*adminv1.InventoryDisk) error {
	if len(disks) == 0 {
		return noDisk(d)
	}
	_, first := h.groupOf(d)
	for _, k := range disks {
		if err := onlyRefusal(h.checkSource(ctx, d, libvirt.DiskAt(d.Live, k.Target))); err != nil {
			k.Problem, _ = explain(err)
			first = cmp.Or(first, err)
		}
	}
	return cmp.Or(first, onlyRefusal(h.checkMachine(ctx, d)))
}

// onlyRefusal drops an error that says nothing about the machine, such as a timeout.
func onlyRefusal(err error) error {
	if errors.Is(err, redoubt.ErrState) {
		return err
	}
	return nil
}

// explain returns an error and its hint as one line each.
func explain(err error) (problem, hint string) {
	problem = errtext.Describe(err)
	if errors.Is(err, redoubt.ErrState) {
		_, cause := errtext.Split(err)
		problem = cause.Error()
	}
	return problem, strings.ReplaceAll(redoubt.Hint(err), hintBreak, "; ")
}
