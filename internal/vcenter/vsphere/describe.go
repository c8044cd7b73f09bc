package vsphere

import (
	"context"
	"errors"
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

const diskUUIDsOption = "disk.EnableUUID"

// option returns an advanced setting of the VM.
func (m machine) option(key string) string {
	for _, o := range m.Config.ExtraConfig {
		if value, ok := o.GetOptionValue().Value.(string); ok && strings.EqualFold(o.GetOptionValue().Key, key) {
			return value
		}
	}
	return ""
}

func valueOf[T any](p *T) (value T) {
	if p != nil {
		return *p
	}
	return value
}

// describe leaves the names of the pool and of the networks empty if vCenter does not reveal
// them, because only the creation of a VM needs them.
func (s *session) describe(ctx context.Context, ref vcenter.Ref) (vcenter.Description, error) {
	m, err := s.locate(ctx, ref)
	if err != nil {
		return vcenter.Description{}, err
	}
	c := m.Config
	h := vcenter.Hardware{
		Name: displayName(m.Name), BIOSUUID: refOf(c).BIOSUUID, GuestID: c.GuestId, Version: c.Version,
		CPUs: c.Hardware.NumCPU, CoresPerSocket: valueOf(c.Hardware.NumCoresPerSocket), MemoryMiB: int64(c.Hardware.MemoryMB),
		Firmware: c.Firmware, SecureBoot: valueOf(valueOf(c.BootOptions).EfiSecureBootEnabled),
		DiskUUIDs: slices.Contains([]string{"true", "1"}, strings.ToLower(m.option(diskUUIDsOption))),
		Datastore: datastoreName(c.Files.VmPathName), Extras: &vcenter.Extras{Encrypted: c.KeyId != nil},
	}
	if h.Folder, h.ResourcePool, err = s.placeOf(ctx, m); err != nil {
		return vcenter.Description{}, err
	}
	for _, device := range sortedByKey(m.devices()) {
		switch d := device.(type) {
		case *types.VirtualDisk:
			h.Disks = append(h.Disks, diskOf(d))
			if _, raw := d.Backing.(*types.VirtualDiskRawDiskMappingVer1BackingInfo); raw {
				h.Extras.RawDisks++
			}
		case *types.VirtualTPM:
			h.Extras.TPM = true
		case types.BaseVirtualEthernetCard:
			card, err := s.cardOf(ctx, m, d)
			if err != nil {
				return vcenter.Description{}, err
			}
			h.Cards = append(h.Cards, card)
		case types.BaseVirtualController:
			if kind := typeName(controllerTypes(), device); kind != "" {
				h.Controllers = append(h.Controllers, vcenter.Controller{
					Key: d.GetVirtualController().Key, Type: kind, Bus: d.GetVirtualController().BusNumber, Slot: slotOf(device.GetVirtualDevice()),
				})
			}
		}
	}
	d := vcenter.Description{Ref: refOf(c), Power: vcenter.Power(m.Runtime.PowerState), Hardware: h, Boot: bootOf(m), ImageAttached: m.imageDrive() != nil}
	if _, err = s.checkBoot(ctx, m); denied(err) || errors.Is(err, vcenter.ErrPrivilege) || errors.Is(err, vcenter.ErrRefused) {
		d.CannotBoot, err = s.explain(err), nil
	}
	return d, err
}

// placeOf returns the paths of the VM's folder and resource pool. A VM in a vApp has neither, and gets
// the datacenter's folder and the vApp's pool.
func (s *session) placeOf(ctx context.Context, m machine) (folder, pool string, err error) {
	if m.ResourcePool != nil {
		ancestors, err := mo.Ancestors(ctx, s.client, s.client.ServiceContent.PropertyCollector, *m.ResourcePool)
		if err != nil && !denied(err) {
			return "", "", err
		} else if err == nil {
			pool = pathOf(slices.DeleteFunc(ancestors, func(e mo.ManagedEntity) bool { return e.Self.Type == "VirtualApp" }))
		}
	}
	if m.Parent != nil {
		folder, err = find.InventoryPath(ctx, s.client, *m.Parent)
		return folder, pool, err
	}
	datacenter, err := s.datacenterOf(ctx, m.Self)
	if err != nil {
		return "", "", err
	}
	return datacenter.InventoryPath + "/vm", pool, nil
}

func diskOf(d *types.VirtualDisk) vcenter.Disk {
	disk := vcenter.Disk{Controller: d.ControllerKey, Unit: valueOf(d.UnitNumber), Bytes: max(d.CapacityInBytes, d.CapacityInKB<<10)}
	if file, ok := d.Backing.(types.BaseVirtualDeviceFileBackingInfo); ok {
		disk.Datastore = datastoreName(file.GetVirtualDeviceFileBackingInfo().FileName)
	}
	switch b := d.Backing.(type) {
	case *types.VirtualDiskFlatVer2BackingInfo:
		disk.UUID = b.Uuid
		for b.Parent != nil { // While the VM has a snapshot, the backing is a delta file.
			b = b.Parent
		}
		disk.Thin = valueOf(b.ThinProvisioned)
	case *types.VirtualDiskSeSparseBackingInfo:
		disk.Thin, disk.UUID = true, b.Uuid
	}
	return disk
}

func slotOf(d *types.VirtualDevice) int32 {
	if slot, ok := d.SlotInfo.(*types.VirtualDevicePciBusSlotInfo); ok {
		return slot.PciSlotNumber
	}
	return 0
}

func (s *session) cardOf(ctx context.Context, m machine, device types.BaseVirtualEthernetCard) (vcenter.Card, error) {
	d := device.GetVirtualEthernetCard()
	card := vcenter.Card{
		Type: typeName(cardTypes(), device.(types.BaseVirtualDevice)), MAC: strings.ToLower(d.MacAddress),
		Slot: slotOf(&d.VirtualDevice), Disconnected: d.Connectable != nil && !d.Connectable.StartConnected,
	}
	var err error
	switch b := d.Backing.(type) {
	case *types.VirtualEthernetCardNetworkBackingInfo:
		card.Network = b.DeviceName
	case *types.VirtualEthernetCardDistributedVirtualPortBackingInfo:
		card.Switch = b.Port.SwitchUuid
		card.Network, err = s.portGroupName(ctx, b.Port)
	case *types.VirtualEthernetCardOpaqueNetworkBackingInfo:
		card.Switch = b.OpaqueNetworkId
		card.Network, err = s.opaqueNetworkName(ctx, m, b.OpaqueNetworkId)
	}
	if denied(err) && !s.passing(err) || fault.Is(err, &types.NotFound{}) || fault.Is(err, &types.ManagedObjectNotFound{}) {
		return card, nil // Health reports a network without a name. Any other error keeps the last record.
	}
	return card, err
}

// portGroupName asks vCenter for the port group, because its key is not its object ID after a switch has
// been imported.
func (s *session) portGroupName(ctx context.Context, port types.DistributedVirtualSwitchPortConnection) (string, error) {
	res, err := methods.DVSManagerLookupDvPortGroup(ctx, s.client, &types.DVSManagerLookupDvPortGroup{
		This: valueOf(s.client.ServiceContent.DvSwitchManager), SwitchUuid: port.SwitchUuid, PortgroupKey: port.PortgroupKey,
	})
	if err != nil || res.Returnval == nil {
		return "", err
	}
	var group mo.DistributedVirtualPortgroup
	err = s.get(ctx, *res.Returnval, &group, "name")
	return displayName(group.Name), err
}

func (s *session) opaqueNetworkName(ctx context.Context, m machine, id string) (string, error) {
	for _, ref := range m.Network {
		if ref.Type != "OpaqueNetwork" {
			continue
		}
		summary, err := object.NewOpaqueNetwork(s.client, ref).Summary(ctx)
		if err != nil {
			return "", err
		} else if summary.OpaqueNetworkId == id {
			return displayName(summary.Name), nil
		}
	}
	return "", nil
}
