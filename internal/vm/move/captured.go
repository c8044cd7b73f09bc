package move

// With snapshot capture no disk moves. Protecting a VM creates a group whose settings name it, and
// releasing it deletes that group. The daemon does the rest, so there is nothing to record or resume.

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/google/uuid"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/effect"
	"github.com/redoubt-dr/redoubt/internal/base/errtext"
	"github.com/redoubt-dr/redoubt/internal/base/shell"
	"github.com/redoubt-dr/redoubt/internal/site/config"
	"github.com/redoubt-dr/redoubt/internal/vm"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
	"github.com/redoubt-dr/redoubt/internal/vm/snapshot"
	"github.com/redoubt-dr/redoubt/internal/vm/storage"
)

// capturing returns the group that captures a domain by snapshots, or nil.
func capturing(c *adminv1.GetConfigResponse, d *libvirt.Domain) *adminv1.ConfiguredGroup {
	for _, g := range c.GetGroups() {
		if g.Settings[config.KeyCaptureVM].GetValue() == d.Config.UUID {
			return g
		}
	}
	return nil
}

// configFor asks for the groups of this host, and for those that other hosts have for these domains.
func (h *Host) configFor(ctx context.Context, domains ...*libvirt.Domain) (*adminv1.GetConfigResponse, error) {
	r := &adminv1.GetConfigRequest{}
	for _, d := range domains {
		r.Vms = append(r.Vms, d.Config.UUID)
	}
	return ask(ctx, h.daemon.GetConfig, r)
}

// waitingFor returns the group that captured a domain on the host that this one replaces, or nil.
func waitingFor(c *adminv1.GetConfigResponse, d *libvirt.Domain) *adminv1.WaitingGroup {
	for _, w := range c.GetWaiting() {
		if w.Settings[config.KeyCaptureVM] == d.Config.UUID {
			return w
		}
	}
	return nil
}

func splitList(value string) []string {
	return strings.FieldsFunc(value, func(r rune) bool { return r == ',' })
}

func hasDisk(disks []*adminv1.ConfiguredDisk, name string) bool {
	return slices.ContainsFunc(disks, func(k *adminv1.ConfiguredDisk) bool { return k.Name == name })
}

// capturer protects or releases a VM with snapshot capture.
type capturer struct {
	*planner
	domain  *libvirt.Domain
	groups  *adminv1.GetConfigResponse
	own     *adminv1.ConfiguredGroup // that captures the VM; may be nil
	waiting *adminv1.WaitingGroup    // see waitingFor; may be nil
}

// runCaptured protects or releases a VM with snapshot capture. It returns false for any other VM.
func runCaptured(ctx context.Context, pl *planner, d *libvirt.Domain, way direction) (done bool, _ error) {
	groups, err := ask(ctx, pl.daemon.GetConfig, &adminv1.GetConfigRequest{Labels: pl.options.Labels, Vms: []string{d.Config.UUID}})
	if err != nil {
		return false, err
	}
	c := &capturer{pl, d, groups, capturing(groups, d), waitingFor(groups, d)}
	switch other := groups.Elsewhere[d.Config.UUID]; {
	case other != nil:
		return true, c.refuse(way, redoubt.ErrState, "run the command on "+other.Host+"; if the VM has just moved here, try again when its group has followed", "host %s protects the VM, in group %s", other.Host, other.Group)
	case len(c.options.Overwrite) > 0:
		return true, c.addForReverse(ctx)
	case way == release && c.own == nil:
		if d.Kind != vm.Proxmox {
			return false, nil
		}
		effect.Note(ctx, false)
		c.report.Say("VM %s is not protected", c.name)
		return true, nil
	}
	if mode, err := c.chooseMode(); err != nil || mode != config.CaptureSnapshot {
		return false, err
	}
	switch flag := c.options.MoveFlag; {
	case flag != "":
		return true, c.refuse(way, redoubt.ErrInvalid, "omit --"+flag, "--%s does not apply to snapshot capture, which moves no disks", flag)
	case way == release:
		return true, c.release(ctx, c.own.Name)
	}
	return true, c.protect(ctx)
}

// chooseMode returns the VM's present capture mode, or else the one that the operator or a policy asks for.
func (c *capturer) chooseMode() (string, error) {
	o, present := c.options, ""
	if served, err := c.groupOf(c.domain); c.own != nil || c.waiting != nil {
		present = config.CaptureSnapshot
	} else if served != "" || err != nil || c.Plan != nil {
		present = config.CaptureContinuous
	}
	asked, usual := cmp.Or(o.Capture, o.Settings[config.KeyCaptureMode]), c.groups.Policy[config.KeyCaptureMode].GetValue()
	if c.domain.Kind == vm.Proxmox {
		usual = config.CaptureSnapshot
	}
	mode := cmp.Or(asked, present, usual, config.CaptureContinuous)
	if err := config.CheckSettings(o.captureSettings(mode)); err != nil {
		return "", err
	}
	switch {
	case c.domain.Kind == vm.Proxmox && mode != config.CaptureSnapshot:
		return "", c.refuse(protect, redoubt.ErrInvalid, "use --capture snapshot, which is the default on Proxmox", "a Proxmox VM cannot have %s capture", mode)
	case present != "" && mode != present:
		return "", c.refuse(protect, redoubt.ErrState, "to change the mode, run redoubt vm release "+shell.Word(c.name)+" and protect the VM again, which copies its disks again", "the VM is already protected with %s capture", present)
	case mode == config.CaptureContinuous && o.Interval != "":
		return "", c.refuse(protect, redoubt.ErrInvalid, "add --capture snapshot, or omit --interval", "--interval applies only to snapshot capture")
	}
	return mode, nil
}

func (o Options) captureSettings(mode string) map[string]string {
	settings := map[string]string{config.KeyCaptureMode: mode}
	if o.Interval != "" {
		settings[config.KeyCaptureInterval] = o.Interval
	}
	return settings
}

func (c *capturer) protect(ctx context.Context) (err error) {
	o, d, own, waiting := c.options, c.domain, c.own, c.waiting
	present := cmp.Or(own.GetName(), waiting.GetName())
	p := &plan{Direction: protect, Group: cmp.Or(o.Group, present, c.stem), NewGroup: present == "", AnyName: o.Group == ""}
	if present != "" && p.Group != present {
		return c.refuse(protect, redoubt.ErrState, "omit --group, or first end the VM's protection with redoubt vm release", "the VM is already in group %s", present)
	}
	if err := cmp.Or(redoubt.ValidName("group", p.Group), c.checkVersions(ctx, d, p), c.checkDataIsHere(ctx)); err != nil {
		return err
	}
	exclude := splitList(cmp.Or(own.GetSettings()[config.KeyCaptureExclude].GetValue(), waiting.GetSettings()[config.KeyCaptureExclude]))
	if o.Exclude != nil {
		if err := c.exclude(d); err != nil {
			return err
		}
		exclude = c.Targets
	}
	r := &adminv1.CreateGroupRequest{Labels: o.Labels, Settings: map[string]string{}, OrChange: own != nil, Adopt: waiting != nil}
	maps.Copy(r.Settings, o.Settings)
	maps.Copy(r.Settings, o.captureSettings(config.CaptureSnapshot))
	r.Settings[config.KeyCaptureVM], r.Settings[config.KeyCaptureExclude] = d.Config.UUID, strings.Join(exclude, ",")
	if r.Disks, err = c.disks(ctx, exclude); err == nil && waiting != nil {
		r.Disks, err = c.fitToWaiting(r.Disks, waiting)
	}
	if err != nil {
		return err
	}
	if o.DryRun {
		c.previewLabels(ctx, p.Group, o.Labels)
		return nil
	}
	if own != nil {
		r.Disks = nil // the daemon adds and removes them
	}
	err = c.underFreeName(p, func() error {
		if p.NewGroup && slices.ContainsFunc(c.groups.Waiting, func(w *adminv1.WaitingGroup) bool { return w.Name == p.Group }) {
			return fmt.Errorf("the secondary site has a group %s for another VM: %w", p.Group, redoubt.ErrExists)
		}
		r.Group = p.Group
		return c.createGroup(ctx, r)
	})
	if err != nil {
		return err
	}
	if _, err := ask(ctx, c.daemon.SetMachine, &adminv1.SetMachineRequest{Group: p.Group, Name: c.name, Excluded: c.Targets}); err != nil {
		c.report.Warn(err.Error()) // the daemon keeps trying
	}
	// The daemon's unit hides some directories, so only its own attempt counts.
	probed, _ := ask(ctx, c.daemon.ProbeMachine, &adminv1.ProbeMachineRequest{Group: p.Group})
	c.report.Warn(slices.Concat(probed.GetLacks(), probed.GetRisks())...)
	c.adopted = waiting != nil
	return nil
}

// checkDataIsHere refuses a VM whose current data is elsewhere.
func (c *capturer) checkDataIsHere(ctx context.Context) error {
	switch why := blocked(c.records, c.domain.Config.UUID); {
	case c.domain.Migrated:
		return c.refuse(protect, redoubt.ErrState, "run the command on the host that runs the VM", "the VM has migrated to another host")
	case c.own != nil:
		_, err := c.production(ctx, c.own.Name)
		return err
	case why != "":
		return c.refuse(protect, redoubt.ErrState, "", "%s", why)
	}
	return c.checkNewestDisks(ctx, c.domain, protect)
}

// disks returns the disks that the VM has now, except for the excluded ones.
func (c *capturer) disks(ctx context.Context, exclude []string) (disks []*adminv1.ConfiguredDisk, _ error) {
	id, err := uuid.Parse(c.domain.Config.UUID)
	if err != nil {
		return nil, err
	}
	machine := snapshot.For(c.hypervisor, snapshot.Options{UUID: id})
	if err := machine.CheckSupported(ctx); err != nil {
		return nil, err
	}
	for _, k := range c.domain.Live.Devices.Disks {
		target := k.Target.Dev
		if !libvirt.Writable(k) || slices.Contains(exclude, target) {
			continue
		}
		if err := libvirt.CheckProtectable(k); err != nil {
			return nil, c.refuse(protect, redoubt.ErrState, "protect the VM without this disk by adding --exclude "+target, "%v", err)
		}
		size, err := machine.Size(ctx, target)
		if err != nil {
			return nil, err
		}
		if c.options.DryRun {
			if err := cmp.Or(storage.NewHost(c.hypervisor, "").CheckFailover(ctx, k)); err != nil {
				c.report.Warn(errtext.WithHint(err))
			}
		}
		size -= size % redoubt.SectorSize
		c.report.Say("disk %s (%s) stays in %s, and is captured by snapshots", target, config.Size(size), libvirt.Address(k.Source))
		disks = append(disks, &adminv1.ConfiguredDisk{Name: target, CapturedSize: size})
	}
	if len(disks) == 0 {
		return nil, noDisk(c.domain)
	}
	return disks, nil
}

// fitToWaiting returns the disks of a group that waits for this host, if the VM can hold them.
func (c *capturer) fitToWaiting(have []*adminv1.ConfiguredDisk, w *adminv1.WaitingGroup) (disks []*adminv1.ConfiguredDisk, _ error) {
	for _, want := range w.Disks {
		if want.Name == vm.DefinitionDisk {
			continue
		}
		if !slices.ContainsFunc(have, func(k *adminv1.ConfiguredDisk) bool { return k.Name == want.Name && k.CapturedSize >= want.Size }) {
			return nil, c.refuse(protect, redoubt.ErrState, "create the disk and attach it to the VM", "group %s needs a disk %s of at least %d bytes", w.Name, want.Name, want.Size)
		}
		disks = append(disks, &adminv1.ConfiguredDisk{Name: want.Name, CapturedSize: want.Size})
	}
	if w.FailedOver {
		c.report.Say("the VM continues group %[1]s, which has failed over; to overwrite its disks with the current data, run at the secondary site: redoubt reverse %[1]s --wait", w.Name)
	} else {
		c.report.Say("the VM continues group %[1]s; if its disks hold the correct data, run at the secondary site: redoubt resync %[1]s", w.Name)
	}
	return disks, nil
}

func (c *capturer) release(ctx context.Context, group string) error {
	if _, err := c.production(ctx, group); err != nil {
		return err
	}
	if err := c.checkBranches(ctx, group); err != nil {
		return err
	}
	c.report.Say("the VM keeps its definition and disks; only group %s and Redoubt's bitmaps are removed", group)
	if c.options.DryRun {
		return nil
	}
	return c.deleteGroup(ctx, group)
}

// addForReverse gives a captured group back the disks that left it after the recovery point of its
// failover. The daemon accepts only those that reverse replication has asked for.
func (c *capturer) addForReverse(ctx context.Context) error {
	own := c.own
	if own == nil {
		return c.refuse(protect, redoubt.ErrInvalid, "omit --overwrite", "--overwrite applies only to a VM that is protected with snapshot capture")
	}
	if g, err := c.group(ctx, own.Name); err != nil {
		return err
	} else if !g.GetReadOnly() {
		return c.refuse(protect, redoubt.ErrState, "omit --overwrite", "the VM has not failed over")
	}
	chosen := func(target string) bool { return slices.Contains(c.options.Overwrite, target) }
	var others []string
	for _, k := range c.domain.Live.Devices.Disks {
		if libvirt.Writable(k) {
			others = append(others, k.Target.Dev)
		}
	}
	for _, target := range c.options.Overwrite {
		if !slices.Contains(others, target) {
			return c.refuse(protect, redoubt.ErrState, c.domain.Kind.Choose("attach an empty image with virsh attach-disk --config", "attach an empty disk with qm set --skiplock 1"), "the VM has no writable disk %s", target)
		}
	}
	disks, err := c.disks(ctx, slices.DeleteFunc(others, chosen))
	if err != nil {
		return err
	}
	if !c.options.DryRun {
		exclude := slices.DeleteFunc(splitList(own.Settings[config.KeyCaptureExclude].GetValue()), chosen)
		settings := map[string]string{config.KeyCaptureExclude: strings.Join(exclude, ",")}
		if _, err := ask(ctx, c.daemon.ChangeGroup, &adminv1.ChangeGroupRequest{Group: own.Name, Disks: disks, Settings: settings}); err != nil {
			return err
		}
	}
	c.report.Say("reverse replication overwrites %s", strings.Join(c.options.Overwrite, " and "))
	return nil
}
