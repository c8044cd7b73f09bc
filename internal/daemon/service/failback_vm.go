package service

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/errtext"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/install/enrol"
	"github.com/redoubt-dr/redoubt/internal/server/register"
	"github.com/redoubt-dr/redoubt/internal/server/vmfailback"
	"github.com/redoubt-dr/redoubt/internal/site/states"
	"github.com/redoubt-dr/redoubt/internal/vcenter"
	"github.com/redoubt-dr/redoubt/internal/vcenter/guests"
	"github.com/redoubt-dr/redoubt/plan"
)

// vCenterCheckWait bounds the questions to vCenter before a failback.
const vCenterCheckWait = 15 * time.Second

// StartVMFailback starts or resumes a job of package vmfailback, if the group needs one.
func (s *failovers) StartVMFailback(ctx context.Context, r *adminv1.StartVMFailbackRequest) (*adminv1.StartVMFailbackResponse, error) {
	id, out := redoubt.GroupID(r.GetGroup()), &adminv1.StartVMFailbackResponse{}
	running, err := s.vms.driver.Resume(ctx, id)
	if err == nil && !running {
		running, out.Warnings, err = s.startVMFailback(ctx, r)
	}
	if running {
		g, _ := s.target.Node.Catalog().Group(id)
		out.Failback = s.vmFailbackStatus(g)
	}
	return out, err
}

func (s *failovers) startVMFailback(ctx context.Context, r *adminv1.StartVMFailbackRequest) (started bool, warnings []string, _ error) {
	g, _ := s.target.Node.Catalog().Group(redoubt.GroupID(r.GetGroup()))
	record, byHand, err := s.failbackVM(ctx, g)
	if byHand != "" {
		return false, []string{byHand}, nil
	} else if record == nil || err != nil {
		return false, nil, err
	}
	p, err := s.newPreflight(&adminv1.CheckFailoverRequest{Group: r.GetGroup(), Kind: catalog.JobFailback.String(), AllSteps: true,
		NoMachine: r.GetNoMachine(), Force: r.GetForce(), CreateVm: r.GetCreateVm(), RescueAddress: r.GetRescueAddress()})
	if err != nil {
		return false, nil, err
	}
	if err := cmp.Or(p.run(ctx), p.refusal); err != nil || p.vm == nil {
		return false, nil, err
	}
	j := vmfailback.Job{Group: g.ID, GroupUUID: g.UUID, Failover: s.vms.state(g).Failover, By: caller(ctx), Accepted: admin.Accepted(ctx), Step: vmfailback.StepBoot, VM: record.VM, VMName: record.Path,
		Options: vmfailback.Options{NoMachine: r.GetNoMachine(), Force: r.GetForce(), Address: r.GetRescueAddress()}}
	if p.vm.Gone {
		j.Step = vmfailback.StepCreate
	}
	err = s.vms.driver.Start(ctx, j)
	return err == nil, p.warnings(), err
}

// hasVM reports whether a group is matched to a VMware VM, even if ambiguously.
func (t *Target) hasVM(id redoubt.GroupID) bool {
	record, err := t.Guests.VM(id)
	return record != nil || err != nil
}

// failbackVM returns the VM of a server that has failed over, or nil if there is none. If a rescue
// system has been booted by hand, byHand says so, and the VM is to be left alone.
func (s *failovers) failbackVM(ctx context.Context, g catalog.Group) (record *guests.Record, byHand string, _ error) {
	if !states.Writer(g.Writer).IsNode() || !s.target.hasVM(g.ID) {
		return nil, "", nil
	}
	record, unmatched := s.target.Guests.VM(g.ID)
	j, err := vmfailback.Get(s.target.Node.Catalog(), g)
	if err != nil {
		return nil, "", err
	}
	if j != nil && (j.Active() || j.Saved != nil) && j.Failover == s.vms.state(g).Failover { // Its own rescue system may be running.
		return record, "", unmatched
	}
	if s.vms.ServerState(ctx, g.ID) == states.VMOff {
		return record, "a rescue system is already running, so the VM is not controlled through vCenter", nil
	}
	// A rescue system does not respond before the commit, or while it asks which disks to overwrite.
	tokens, err := s.target.Registrar.Tokens(ctx)
	for _, t := range tokens {
		if t.Role == enrol.RoleRescue && t.Name == g.Source && t.LastUsed.After(time.Unix(0, g.PromotedAt)) {
			return record, "a rescue system has been booted by hand, so the VM is not controlled through vCenter; if that system no longer runs, run redoubt token remove " + t.ID(), nil
		}
	}
	if err := cmp.Or(err, unmatched); err != nil {
		return nil, "", err
	}
	return record, "", nil
}

// checkAllSteps checks a failback that first commits and replicates back.
func (p *preflight) checkAllSteps(ctx context.Context) {
	if !p.checkVM(ctx) {
		if err := p.vms.checkRevocation(ctx, p.id); err != nil { // The operator may build the image elsewhere.
			p.warn("rescue", errtext.Describe(err), redoubt.Hint(err))
		}
		if p.g.State == catalog.StateFailoverCommitPending && p.isServer(p.g) {
			p.warn("reachable", "a rescue system responds only after the commit", "first boot the server from an image of redoubt server rescue-image")
		} else if err := p.oldPrimaryAnswers(ctx, p.g); err != nil {
			p.fail("reachable", err)
		} else {
			p.pass("reachable", "%s can connect to %s at %s", p.node.Name, p.g.Source, p.g.SourceAddr)
		}
	}
}

// checkVM checks what a failback through vCenter needs, and reports whether the group would have one.
func (p *preflight) checkVM(ctx context.Context) bool {
	record, byHand, err := p.failbackVM(ctx, p.g)
	switch {
	case err != nil:
		p.fail("vcenter", err)
		return true
	case byHand != "":
		p.warn("vcenter", byHand, "")
		return false
	case record == nil:
		return false
	}
	p.vm = &adminv1.FailbackVM{Name: record.Path}
	p.checkVCenter(ctx, record)
	if d, _ := register.Description(p.target.Node.Catalog(), p.g); d != nil && !p.vm.Gone { // Health reports an unreadable description.
		if h := record.Hardware; h != nil && h.Firmware != "" && (h.Firmware == "efi") != d.Hardware.UEFI {
			p.warn("loader", "the VM's firmware is now "+h.Firmware+", which the server did not start with, so the rescue system will refuse to continue",
				"change the firmware back in the VM's boot options")
		}
		for _, disk := range d.Disks {
			if disk.Serial+disk.WWID+disk.ContentID == "" {
				p.warn("vcenter", "disk "+disk.Name+" has no serial number, partition table or known file system, so unless it is blank, the rescue system asks before it overwrites it",
					"answer at the VM's console, within 15 minutes of its start")
			}
		}
	}
	networks, err := p.vms.Networks(ctx, &vmfailback.Job{Group: p.id, Options: vmfailback.Options{Address: p.request.GetRescueAddress()}})
	if err = cmp.Or(err, p.vms.checkImage(ctx, p.id)); err != nil {
		p.fail("rescue", err)
	} else {
		p.pass("rescue", "%s has what it needs to build a rescue image; the rescue system's address: %s", p.node.Name, vmfailback.DescribeNetworks(networks))
	}
	return true
}

func (p *preflight) checkVCenter(ctx context.Context, record *guests.Record) {
	ctx, cancel := context.WithTimeout(ctx, vCenterCheckWait)
	defer cancel()
	c := p.target.Guests.Client(p.id, caller(ctx))
	var about vcenter.About
	d, err := c.Describe(ctx, record.VM)
	if p.vm.Gone = errors.Is(err, vcenter.ErrNoVM); p.vm.Gone {
		about, err = c.Check(ctx)
		about.Missing = append(about.Missing, about.MissingForCreate...)
	} else if f := d.CannotBoot; f != nil {
		err = &redoubt.Error{Op: "boot the rescue image in VM", Object: record.Path, Err: f, Hint: f.Hint}
	}
	gone := "vCenter no longer lists VM " + record.Path
	switch err := cmp.Or(err, vmfailback.CheckUnused(p.vms, p.id, record.VM, record.Path)); {
	case err != nil:
		p.fail("vcenter", err)
	case p.vm.Gone && record.Hardware == nil:
		p.refuse("vcenter", redoubt.ErrState, gone+", and its hardware was never recorded", "create a VM by hand, and boot it from an image of redoubt server rescue-image")
	case p.vm.Gone && !p.request.GetCreateVm():
		p.refuse("vcenter", redoubt.ErrState, gone,
			"if the VM was deleted, add --create-vm (in a plan: create_vm) to create it from its recorded hardware; otherwise check that the site's vCenter user may see it")
	case len(about.Missing) > 0:
		p.refuse("vcenter", vcenter.ErrPrivilege, "the site's vCenter user lacks the privileges "+strings.Join(about.Missing, ", "), "add them to the user's role in vCenter")
	case p.vm.Gone:
		p.warn("vcenter", gone+", so it is created from its recorded hardware, with empty disks",
			"first make sure that it has not moved to another vCenter")
		p.checkCreation(ctx, c, *record.Hardware)
	case d.Power != vcenter.PoweredOff && !d.ImageAttached:
		p.warn("vcenter", "VM "+record.Path+" is not off, so its power is cut before it boots the rescue image", "")
	default:
		p.pass("vcenter", "VM %s can be booted through vCenter", record.Path)
	}
	if h := record.Hardware; h != nil && cmp.Or(d.Hardware.MemoryMiB, h.MemoryMiB) < 1024 {
		p.warn("rescue", "the VM has less than the 1 GiB of memory that a rescue system needs", "give the VM more memory for the failback")
	}
	if !p.vm.Gone {
		p.warn("overwrite", "the disks of VM "+record.Path+" are overwritten, including any writes that an unplanned failover lost", "")
	}
}

// checkCreation looks for a place for a new VM, and names what that VM will lack.
func (p *preflight) checkCreation(ctx context.Context, c guests.Client, h vcenter.Hardware) {
	switch err := c.CheckCreate(ctx, h, creationKey(p.g.UUID, p.vms.state(p.g).Failover)); {
	case errors.Is(err, redoubt.ErrUnavailable):
		p.warn("vcenter", "it is not known whether the VM can be created: "+errtext.Describe(err), redoubt.Hint(err))
	case err != nil:
		p.fail("vcenter", err)
	}
	p.warnAll("vcenter", h.Losses())
}

var vmFailbackActivities = map[vmfailback.Step]string{
	vmfailback.StepCreate:    "creating the VM",
	vmfailback.StepBoot:      "building the rescue image and booting the VM from it",
	vmfailback.StepRescue:    "waiting for the rescue system",
	vmfailback.StepReplicate: "replicating back",
	vmfailback.StepFailback:  "moving production to the VM",
	vmfailback.StepRestore:   "restoring the boot order and deleting the rescue image",
	vmfailback.StepStart:     "powering the VM on",
	vmfailback.StepConfirm:   "waiting for the server to run",
}

// vmFailbackStatus returns nil if the group has had no such job.
func (s *secondary) vmFailbackStatus(g catalog.Group) *adminv1.VMFailback {
	c := s.target.Node.Catalog()
	j, _ := vmfailback.Get(c, g) // Health reports an unreadable document.
	if j == nil {
		return nil
	}
	out := &adminv1.VMFailback{Id: j.ID, Vm: j.VMName, Node: string(j.Node), Step: string(j.Step), Activity: vmFailbackActivities[j.Step], Cancelled: j.Cancelled}
	if j.Problem != nil {
		out.Problem, out.Hint = j.Problem.Text, j.Problem.Hint
	}
	if f := j.Outcome(); f != nil {
		out.Error, out.Hint = f.Text, f.Hint
		out.Outdated = !j.Active() && j.Cleanup == nil && j.Returned != g.Epoch && (j.Returned != 0 || states.Writer(g.Writer).IsHost())
	}
	if fork, ok := g.Lineage.Find(j.Returned); ok && j.Returned != 0 {
		out.Result = &adminv1.FailbackResponse{Epoch: uint64(j.Returned), Writer: catalog.SourceWriter(g.Source), Warnings: j.Warnings,
			Position: admin.FromPosition(redoubt.Position{Epoch: fork.Parent, LSN: fork.At})}
		if last, ok := c.Job(g.ID, 0); ok && last.Kind == catalog.JobFailback {
			out.Result.PausedMs = uint64(time.Duration(last.Held).Milliseconds())
		}
	}
	return out
}

// cancelVMFailback returns nil if the group has no such job to cancel.
func (s *failovers) cancelVMFailback(ctx context.Context, id redoubt.GroupID) (*adminv1.CancelJobResponse, error) {
	c := s.target.Node.Catalog()
	g, _ := c.Group(id)
	running, busy := c.RunningJob(id)
	if j, _ := vmfailback.Get(c, g); j == nil || busy && !(j.Active() && running.Kind == catalog.JobFailback) {
		return nil, nil
	}
	if found, err := s.vms.driver.Cancel(ctx, id); !found || err != nil {
		return nil, err
	}
	if busy {
		if _, err := s.target.Exports.CancelJob(asked(ctx), id, running.ID); err != nil {
			return nil, err
		}
	}
	return &adminv1.CancelJobResponse{Job: &adminv1.Job{Group: string(id), Kind: catalog.JobFailback.String(), State: catalog.JobCancelling.String()}}, nil
}

// failbackThroughVCenter reports whether the group's failback is a job of package vmfailback, and waits for it.
func (p planSite) failbackThroughVCenter(ctx context.Context, m plan.Move) (handled bool, _ error) {
	g, err := p.group(ctx, m.Group)
	if err != nil {
		return false, err
	}
	if !p.target.hasVM(g.ID) || g.State == catalog.StateFailoverCommitPending {
		return false, nil
	}
	r, err := ask(ctx, p.router, "StartVMFailback", &adminv1.StartVMFailbackRequest{Group: string(m.Group), NoMachine: m.NoMachine, CreateVm: m.CreateVM, RescueAddress: m.RescueAddress},
		p.failovers.StartVMFailback)
	if plan.Warn(ctx, r.GetWarnings()...); err != nil || r.Failback == nil {
		return false, err
	}
	if err := p.target.Node.Barrier(ctx); err != nil {
		return true, err
	}
	for range uptime.NowAndEvery(ctx, time.Second) {
		g, _ = p.target.Node.Catalog().Group(m.Group)
		f := p.vmFailbackStatus(g)
		if done, err := admin.VMFailbackDone(string(m.Group), f); done {
			plan.Warn(ctx, f.GetResult().GetWarnings()...)
			return true, err
		}
	}
	if err = context.Cause(ctx); errors.Is(err, plan.ErrCancelled) {
		err = errors.Join(err, p.cancelJob(ctx, m.Group, 0))
	}
	return true, err
}
