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
		if err := s.get(ctx, ref, &m.VirtualMachine, "name", "parent", "resourcePool", "config", "runtime"); err != nil {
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

// locate returns the one VM that has both UUIDs of ref, provided that no other VM has either.
func (s *session) locate(ctx context.Context, ref vcenter.Ref) (machine, error) {
	if ref.InstanceUUID == "" || ref.BIOSUUID == "" {
		return machine{}, fail(vcenter.ErrInvalid, hintVersions, "the request lacks the VM's UUIDs")
	}
	found, err := s.search(ctx, ref.InstanceUUID, true)
	switch {
	case err != nil:
		return machine{}, err
	case len(found) == 0:
		return machine{}, fail(vcenter.ErrNoVM, "if the VM still exists, check that the vCenter user may see it", "no VM has the instance UUID %s", ref.InstanceUUID)
	case len(found) > 1:
		return machine{}, s.duplicates(ctx, "instance", ref.InstanceUUID, found)
	}
	m := found[0]
	if !strings.EqualFold(m.Config.Uuid, ref.BIOSUUID) {
		return machine{}, fail(vcenter.ErrAmbiguous, "if it is still the same server, set its uuid.bios back",
			"VM %s has the BIOS UUID %s instead of %s", m.Name, m.Config.Uuid, ref.BIOSUUID)
	}
	if found, err = s.search(ctx, m.Config.Uuid, false); len(found) > 1 {
		err = s.duplicates(ctx, "BIOS", ref.BIOSUUID, found)
	}
	return m, err
}

// locateConnected is like locate, but fails if vCenter has lost contact with the VM. The power state
// that it shows is then only a guess.
func (s *session) locateConnected(ctx context.Context, ref vcenter.Ref) (machine, error) {
	m, err := s.locate(ctx, ref)
	if state := m.Runtime.ConnectionState; err == nil && state != types.VirtualMachineConnectionStateConnected {
		err = fail(vcenter.ErrUnreachable, "check the VM's host and datastore; the VM may still be running", "vCenter cannot control VM %s, which is %s", m.Name, state)
	}
	return m, err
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

func (s *session) powerOff(ctx context.Context, ref vcenter.Ref) error {
	m, err := s.locateConnected(ctx, ref)
	if err != nil || m.off() {
		return err
	}
	task, err := m.api.PowerOff(ctx)
	if err == nil {
		_, err = s.wait(ctx, task, nil)
	}
	var state *types.InvalidPowerState
	if _, ok := fault.As(err, &state); ok && state.ExistingState == types.VirtualMachinePowerStatePoweredOff {
		return nil // It went off in the meantime.
	}
	if err == nil {
		s.changed(m, vcenter.ChangePowerOff, "")
	}
	return err
}
