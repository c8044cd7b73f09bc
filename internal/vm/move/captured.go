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
	"github.com/redoubt-dr/redoubt/internal/base/errtext"
	"github.com/redoubt-dr/redoubt/internal/base/shell"
	"github.com/redoubt-dr/redoubt/internal/config"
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

func (m *mover) refuse(way direction, is error, hint, format string, v ...any) error {
	return &redoubt.Error{Op: string(way) + " VM", Object: m.name, Err: redoubt.NewRemoteError(fmt.Sprintf(format, v...), is), Hint: hint}
}

// runCaptured protects or releases a VM with snapshot capture. It returns false for any other VM.
func (m *mover) runCaptured(ctx context.Context, d *libvirt.Domain, way direction) (done bool, _ error) {
	c, err := ask(ctx, m.daemon.GetConfig, &adminv1.GetConfigRequest{Labels: m.options.Labels, Vms: []string{d.Config.UUID}})
	if err != nil {
		return false, err
	}
	if other := c.Elsewhere[d.Config.UUID]; other != nil {
		return true, m.refuse(way, redoubt.ErrState, "run the command on "+other.Host+"; if the VM has just moved here, try again when its group has followed", "host %s protects the VM, in group %s", other.Host, other.Group)
	}
	own := capturing(c, d)
	if len(m.options.Overwrite) > 0 {
		return true, m.addForReverse(ctx, d, own)
	}
	if way == release && own == nil {
		return false, nil
	}
	if mode, err := m.chooseMode(c, d); err != nil || mode != config.CaptureSnapshot {
		return false, err
	}
	switch flag := m.options.MoveFlag; {
	case flag != "":
		return true, m.refuse(way, redoubt.ErrInvalid, "omit --"+flag, "--%s does not apply to snapshot capture, which moves no disks", flag)
	case way == release:
		return true, m.releaseCaptured(ctx, own.Name)
	}
	return true, m.protectCaptured(ctx, d, c)
}

// chooseMode returns the VM's present capture mode, or else the one that the operator or a policy asks for.
func (m *mover) chooseMode(c *adminv1.GetConfigResponse, d *libvirt.Domain) (string, error) {
	o, present := m.options, ""
	if served, err := m.groupOf(d); capturing(c, d) != nil || waitingFor(c, d) != nil {
		present = config.CaptureSnapshot
	} else if served != "" || err != nil || m.Plan != nil {
		present = config.CaptureContinuous
	}
	asked := cmp.Or(o.Capture, o.Settings[config.KeyCaptureMode])
	mode := cmp.Or(asked, present, c.Policy[config.KeyCaptureMode].GetValue(), config.CaptureContinuous)
	if err := config.CheckSettings(o.captureSettings(mode)); err != nil {
		return "", err
	}
	switch {
	case present != "" && mode != present:
		return "", m.refuse(protect, redoubt.ErrState, "to change the mode, run redoubt vm release "+shell.Word(m.name)+" and protect the VM again, which copies its disks again", "the VM is already protected with %s capture", present)
	case mode == config.CaptureContinuous && o.Interval != "":
		return "", m.refuse(protect, redoubt.ErrInvalid, "add --capture snapshot, or omit --interval", "--interval applies only to snapshot capture")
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

func (m *mover) protectCaptured(ctx context.Context, d *libvirt.Domain, c *adminv1.GetConfigResponse) (err error) {
	o, own, waiting := m.options, capturing(c, d), waitingFor(c, d)
	present := cmp.Or(own.GetName(), waiting.GetName())
	p := &plan{Direction: protect, Group: cmp.Or(o.Group, present, plainName(m.name)), NewGroup: present == "", AnyName: o.Group == ""}
	if present != "" && p.Group != present {
		return m.refuse(protect, redoubt.ErrState, "omit --group, or first end the VM's protection with redoubt vm release", "the VM is already in group %s", present)
	}
	if err := cmp.Or(redoubt.ValidName("group", p.Group), m.vetVersions(ctx, d, p), m.vetCaptured(ctx, d, own)); err != nil {
		return err
	}
	exclude, err := m.capturedExclusions(d, cmp.Or(own.GetSettings()[config.KeyCaptureExclude].GetValue(), waiting.GetSettings()[config.KeyCaptureExclude]))
	if err != nil {
		return err
	}
	r := &adminv1.CreateGroupRequest{Labels: o.Labels, Settings: map[string]string{}, OrChange: own != nil, Adopt: waiting != nil}
	maps.Copy(r.Settings, o.Settings)
	maps.Copy(r.Settings, o.captureSettings(config.CaptureSnapshot))
	r.Settings[config.KeyCaptureVM], r.Settings[config.KeyCaptureExclude] = d.Config.UUID, strings.Join(exclude, ",")
	if r.Disks, err = m.capturedDisks(ctx, d, exclude); err == nil && waiting != nil {
		r.Disks, err = m.fitToWaiting(r.Disks, waiting)
	}
	if err != nil || o.DryRun {
		return err
	}
	if own != nil {
		r.Disks = nil // the daemon adds and removes them
	}
	err = m.underFreeName(p, func() error {
		if p.NewGroup && slices.ContainsFunc(c.Waiting, func(w *adminv1.WaitingGroup) bool { return w.Name == p.Group }) {
			return fmt.Errorf("the secondary site has a group %s for another VM: %w", p.Group, redoubt.ErrExists)
		}
		r.Group = p.Group
		made, err := ask(ctx, m.daemon.CreateGroup, r)
		m.report.Warn(made.GetWarnings()...)
		return err
	})
	if err != nil {
		return err
	}
	if _, err := ask(ctx, m.daemon.SetMachine, &adminv1.SetMachineRequest{Group: p.Group, Name: m.name, Excluded: m.Targets}); err != nil {
		m.report.Warn(err.Error()) // the daemon keeps trying
	}
	// The daemon's unit hides some directories, so only its own attempt counts. An older daemon makes none.
	probed, _ := ask(ctx, m.daemon.ProbeMachine, &adminv1.ProbeMachineRequest{Group: p.Group})
	m.report.Warn(slices.Concat(probed.GetLacks(), probed.GetRisks())...)
	m.adopted = waiting != nil
	return nil
}

// vetCaptured refuses a VM whose current data is elsewhere. own is its group, or nil.
func (m *mover) vetCaptured(ctx context.Context, d *libvirt.Domain, own *adminv1.ConfiguredGroup) error {
	switch why := blocked(m.records, d.Config.UUID); {
	case d.Migrated:
		return m.refuse(protect, redoubt.ErrState, "run the command on the host that runs the VM", "the VM has migrated to another host")
	case own != nil:
		_, err := m.production(ctx, own.Name)
		return err
	case why != "":
		return m.refuse(protect, redoubt.ErrState, "", "%s", why)
	}
	return m.vetStray(ctx, d, protect)
}

// capturedExclusions returns the targets that stay unprotected. before is the present capture.exclude.
func (m *mover) capturedExclusions(d *libvirt.Domain, before string) ([]string, error) {
	if m.options.Exclude == nil {
		return splitList(before), nil
	}
	err := m.exclude(d)
	return m.Targets, err
}

// capturedDisks returns the disks that the VM has now, except for the excluded ones.
func (m *mover) capturedDisks(ctx context.Context, d *libvirt.Domain, exclude []string) (disks []*adminv1.ConfiguredDisk, _ error) {
	id, err := uuid.Parse(d.Config.UUID)
	if err != nil {
		return nil, err
	}
	machine := snapshot.New(snapshot.Options{Libvirt: m.virt, UUID: id})
	if err := machine.CheckSupported(ctx); err != nil {
		return nil, err
	}
	for _, k := range d.Live.Devices.Disks {
		target := k.Target.Dev
		if !writable(k) || slices.Contains(exclude, target) {
			continue
		}
		if err := libvirt.CheckProtectable(k); err != nil {
			return nil, m.refuse(protect, redoubt.ErrState, "protect the VM without this disk by adding --exclude "+target, "%v", err)
		}
		size, err := machine.Size(ctx, target)
		if err != nil {
			return nil, err
		}
		if m.options.DryRun {
			if err := cmp.Or(storage.NewHost(m.virt, "").CheckFailover(ctx, k)); err != nil {
				m.report.Warn(errtext.WithHint(err))
			}
		}
		size -= size % redoubt.SectorSize
		m.report.Say("disk %s (%s) stays in %s, and is captured by snapshots", target, config.Size(size), libvirt.Address(k.Source))
		disks = append(disks, &adminv1.ConfiguredDisk{Name: target, CapturedSize: size})
	}
	if len(disks) == 0 {
		return nil, m.noDisk()
	}
	return disks, nil
}

// fitToWaiting returns the disks of a group that waits for this host, if the VM can hold them.
func (m *mover) fitToWaiting(have []*adminv1.ConfiguredDisk, w *adminv1.WaitingGroup) (disks []*adminv1.ConfiguredDisk, _ error) {
	for _, want := range w.Disks {
		if want.Name == vm.DefinitionDisk {
			continue
		}
		if !slices.ContainsFunc(have, func(k *adminv1.ConfiguredDisk) bool { return k.Name == want.Name && k.CapturedSize >= want.Size }) {
			return nil, m.refuse(protect, redoubt.ErrState, "create the disk and attach it to the VM", "group %s needs a disk %s of at least %d bytes", w.Name, want.Name, want.Size)
		}
		disks = append(disks, &adminv1.ConfiguredDisk{Name: want.Name, CapturedSize: want.Size})
	}
	if w.FailedOver {
		m.report.Say("the VM continues group %[1]s, which has failed over; to overwrite its disks with the current data, run at the secondary site: redoubt reverse %[1]s --wait", w.Name)
	} else {
		m.report.Say("the VM continues group %[1]s; if its disks hold the correct data, run at the secondary site: redoubt resync %[1]s", w.Name)
	}
	return disks, nil
}

func (m *mover) releaseCaptured(ctx context.Context, group string) error {
	if _, err := m.production(ctx, group); err != nil {
		return err
	}
	if err := m.vetBranches(ctx, group); err != nil {
		return err
	}
	m.report.Say("the VM keeps its definition and disks; only group %s and Redoubt's bitmaps are removed", group)
	if m.options.DryRun {
		return nil
	}
	return m.deleteGroup(ctx, group)
}
