package vsphere

import (
	"context"
	"path"
	"slices"
	"strings"

	"github.com/vmware/govmomi/fault"
	"github.com/vmware/govmomi/find"
	"github.com/vmware/govmomi/object"
	"github.com/vmware/govmomi/vim25/methods"
	"github.com/vmware/govmomi/vim25/mo"
	"github.com/vmware/govmomi/vim25/types"

	"github.com/redoubt-dr/redoubt/internal/vcenter"
)

// A machine is a VM as it was when the operation found it.
type machine struct {
	mo.VirtualMachine
	api *object.VirtualMachine
}

func (m machine) devices() object.VirtualDeviceList { return m.Config.Hardware.Device }

func (m machine) off() bool { return m.Runtime.PowerState == types.VirtualMachinePowerStatePoweredOff }

func (s *session) changed(m machine, kind vcenter.ChangeKind, detail string) {
	s.report(vcenter.Change{Kind: kind, VM: refOf(m.Config), Name: displayName(m.Name), Detail: detail})
}

// search returns all VMs, other than templates, that have the instance or BIOS UUID.
func (s *session) search(ctx context.Context, uuid string, instance bool) ([]machine, error) {
	res, err := methods.FindAllByUuid(ctx, s.client, &types.FindAllByUuid{This: *s.client.ServiceContent.SearchIndex, Uuid: uuid, VmSearch: true, InstanceUuid: &instance})
	if err != nil {
		return nil, err
	}
	var found []machine
	for _, ref := range res.Returnval {
		m := machine{api: object.NewVirtualMachine(s.client, ref)}
		if err := s.get(ctx, ref, &m.VirtualMachine, "name", "parent", "resourcePool", "network", "config", "runtime"); err != nil {
			return nil, err
		}
		if m.Config == nil {
			return nil, fail(vcenter.ErrRefused, "repair its host or datastore, or remove it from the inventory", "vCenter cannot read the configuration of VM %s", m.Name)
		}
		if !m.Config.Template {
			found = append(found, m)
		}
	}
	return found, nil
}

func (s *session) duplicates(ctx context.Context, kind, uuid string, machines []machine) error {
	var paths []string
	for _, m := range machines {
		p, err := find.InventoryPath(ctx, s.client, m.Self)
		if err != nil {
			return err
		}
		paths = append(paths, displayName(p))
	}
	slices.Sort(paths)
	return vcenter.Duplicates(kind, uuid, paths)
}

// locate returns the one VM that has both UUIDs of ref, provided that no other VM has either. It fails
// if vCenter has lost contact with the VM, because the power state that it shows is then only a guess.
func (s *session) locate(ctx context.Context, ref vcenter.Ref) (m machine, err error) {
	if ref.InstanceUUID == "" || ref.BIOSUUID == "" {
		return m, fail(vcenter.ErrInvalid, hintVersions, "the request lacks the VM's UUIDs")
	}
	byInstance, err := s.search(ctx, ref.InstanceUUID, true)
	if err != nil {
		return m, err
	}
	byBIOS, err := s.search(ctx, ref.BIOSUUID, false)
	switch {
	case err != nil:
		return m, err
	case len(byInstance) > 1:
		return m, s.duplicates(ctx, "instance", ref.InstanceUUID, byInstance)
	case len(byBIOS) > 1:
		return m, s.duplicates(ctx, "BIOS", ref.BIOSUUID, byBIOS)
	case len(byInstance) == 0 && (len(byBIOS) == 0 || byBIOS[0].option(keyOption) == ref.InstanceUUID): // create finds its own replacement.
		return m, fail(vcenter.ErrNoVM, "if the VM still exists, check that the vCenter user may see it", "no VM has the instance UUID %s", ref.InstanceUUID)
	case len(byInstance) == 0:
		return m, fail(vcenter.ErrAmbiguous, hintForeign, "the VM is gone, but another one, %s, has its BIOS UUID %s", byBIOS[0].Name, ref.BIOSUUID)
	}
	m = byInstance[0]
	if !strings.EqualFold(m.Config.Uuid, ref.BIOSUUID) {
		return m, fail(vcenter.ErrAmbiguous, "if it is still the same server, set its uuid.bios back", "VM %s has the BIOS UUID %s instead of %s", m.Name, m.Config.Uuid, ref.BIOSUUID)
	}
	if state := m.Runtime.ConnectionState; state != types.VirtualMachineConnectionStateConnected {
		return m, fail(vcenter.ErrHostDown, "check the VM's host and datastore, as it may still be running; if it is lost, remove it from the inventory",
			"vCenter cannot control VM %s, which is %s", m.Name, state)
	}
	return m, nil
}

// datacenterOf returns the datacenter that holds an object, with its inventory path.
func (s *session) datacenterOf(ctx context.Context, ref reference) (*object.Datacenter, error) {
	ancestors, err := mo.Ancestors(ctx, s.client, s.client.ServiceContent.PropertyCollector, ref)
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(ancestors, func(e mo.ManagedEntity) bool { return e.Self.Type == "Datacenter" })
	if i < 0 {
		return nil, fail(vcenter.ErrRefused, "give the vCenter user the role Read-only on the datacenter", "cannot find the datacenter of %s", ref)
	}
	datacenter := object.NewDatacenter(s.client, ancestors[i].Self)
	datacenter.InventoryPath = pathOf(ancestors[:i+1])
	return datacenter, nil
}

// pathOf returns the inventory path of the last of the ancestors, which begin with the root folder.
func pathOf(ancestors []mo.ManagedEntity) string {
	p := "/"
	for _, e := range ancestors[1:] {
		p = path.Join(p, e.Name)
	}
	return p
}

// already reports whether err says that the VM has reached a state in the meantime, as it does after a
// call whose answer was lost.
func already(err error, state types.VirtualMachinePowerState) bool {
	var invalid *types.InvalidPowerState
	_, ok := fault.As(err, &invalid)
	return ok && invalid.ExistingState == state
}

func (s *session) powerOff(ctx context.Context, ref vcenter.Ref) error {
	m, err := s.locate(ctx, ref)
	if err != nil || m.off() {
		return err
	}
	task, err := m.api.PowerOff(ctx)
	if err == nil {
		err = s.wait(ctx, task, nil)
	}
	if already(err, types.VirtualMachinePowerStatePoweredOff) {
		return nil
	}
	if err == nil {
		s.changed(m, vcenter.ChangePowerOff, "")
	}
	return err
}

func (s *session) powerOn(ctx context.Context, ref vcenter.Ref) error {
	m, err := s.locate(ctx, ref)
	switch {
	case err != nil:
		return err
	case m.imageDrive() != nil:
		return fail(vcenter.ErrRefused, "restore its boot order and CD drive first", "VM %s would boot from the rescue image", m.Name)
	case m.Runtime.PowerState == types.VirtualMachinePowerStatePoweredOn:
		return nil
	}
	if err = s.start(ctx, m); err == nil {
		return nil
	}
	drive := m.driveBlamedBy(err)
	if drive == nil {
		return err
	}
	if err := s.apply(ctx, m, types.VirtualMachineConfigSpec{DeviceChange: []types.BaseVirtualDeviceConfigSpec{emptied(drive)}}); err != nil {
		return err
	}
	s.changed(m, vcenter.ChangeEmptyDrive, driveOf(drive).Name)
	return s.powerOn(ctx, ref) // Another drive may have the same problem.
}

func (s *session) start(ctx context.Context, m machine) error {
	task, err := m.api.PowerOn(ctx)
	if err == nil {
		err = s.wait(ctx, task, func() error { return s.answer(ctx, m) })
	}
	if already(err, types.VirtualMachinePowerStatePoweredOn) {
		return nil
	}
	if err == nil {
		s.changed(m, vcenter.ChangePowerOn, "")
	}
	return err
}
