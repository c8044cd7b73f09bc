package vsphere

import (
	"cmp"
	"context"
	"fmt"
	"reflect"
	"strings"

	"github.com/vmware/govmomi/object"
	"github.com/vmware/govmomi/property"
	"github.com/vmware/govmomi/vim25/mo"
	"github.com/vmware/govmomi/vim25/types"

	"github.com/redoubt-dr/redoubt/internal/vcenter"
)

// keyOption is the advanced setting that marks a VM with the key of the request that created it.
const keyOption = "redoubt.createdFor"

const hintByHand = "create the VM in the vSphere Client, and boot it from the rescue image"

func controllerTypes() map[string]types.BaseVirtualDevice {
	return map[string]types.BaseVirtualDevice{
		"pvscsi": &types.ParaVirtualSCSIController{}, "lsilogic": &types.VirtualLsiLogicController{}, "lsilogic-sas": &types.VirtualLsiLogicSASController{},
		"buslogic": &types.VirtualBusLogicController{}, "sata": &types.VirtualAHCIController{}, "nvme": &types.VirtualNVMEController{}, "ide": &types.VirtualIDEController{},
	}
}

func cardTypes() map[string]types.BaseVirtualDevice {
	return map[string]types.BaseVirtualDevice{
		"vmxnet3": &types.VirtualVmxnet3{}, "vmxnet2": &types.VirtualVmxnet2{}, "vmxnet": &types.VirtualVmxnet{}, "pvrdma": &types.VirtualVmxnet3Vrdma{},
		"e1000": &types.VirtualE1000{}, "e1000e": &types.VirtualE1000e{}, "pcnet32": &types.VirtualPCNet32{},
	}
}

// typeName returns the name of the device's type, or "" if it is not among the given ones.
func typeName(known map[string]types.BaseVirtualDevice, device types.BaseVirtualDevice) string {
	for name, example := range known {
		if reflect.TypeOf(example) == reflect.TypeOf(device) {
			return name
		}
	}
	return ""
}

func (s *session) create(ctx context.Context, h vcenter.Hardware, key string) (vcenter.Ref, error) {
	if key == "" || h.BIOSUUID == "" {
		return vcenter.Ref{}, fail(vcenter.ErrInvalid, hintVersions, "the request lacks the key or the BIOS UUID")
	}
	if err := s.awaitCreations(ctx, h.Folder); err != nil && s.passing(err) {
		return vcenter.Ref{}, err
	}
	if ref, found, err := s.created(ctx, h, key); found || err != nil {
		return ref, err
	}
	c, err := s.prepareCreation(ctx, h, key)
	if err != nil {
		return vcenter.Ref{}, err
	}
	task, err := object.NewFolder(s.client, c.folder).CreateVM(ctx, c.spec, object.NewResourcePool(s.client, c.pool), c.host)
	if err == nil {
		err = s.wait(ctx, task, nil)
	}
	if err != nil {
		return vcenter.Ref{}, err
	}
	ref, found, err := s.created(ctx, h, key)
	if s.renew(ctx, err) {
		ref, found, err = s.created(ctx, h, key)
	}
	s.report(vcenter.Change{Kind: vcenter.ChangeCreate, VM: vcenter.Ref{InstanceUUID: ref.InstanceUUID, BIOSUUID: h.BIOSUUID}, Name: h.Name})
	if err == nil && !found {
		err = fail(vcenter.ErrRefused, "check that the vCenter user's role applies to the children of the folder", "VM %s was created, but cannot be found by its BIOS UUID %s", h.Name, h.BIOSUUID)
	}
	return ref, err
}

// awaitCreations waits for the VMs that are being created in a folder. One of them may come from an
// earlier call whose answer was lost, and cannot be found by its UUID before it is complete.
func (s *session) awaitCreations(ctx context.Context, path string) error {
	ref, err := s.byPath(ctx, "folder", path)
	if err != nil {
		return err
	}
	var folder mo.Folder
	if err := s.get(ctx, ref, &folder, "recentTask"); err != nil || len(folder.RecentTask) == 0 {
		return err
	}
	var tasks []mo.Task
	if err := property.DefaultCollector(s.client).Retrieve(ctx, folder.RecentTask, []string{"info.descriptionId", "info.state"}, &tasks); err != nil {
		return err
	}
	for _, t := range tasks {
		unfinished := t.Info.State == types.TaskInfoStateQueued || t.Info.State == types.TaskInfoStateRunning
		if unfinished && t.Info.DescriptionId == "Folder.createVm" {
			if err := s.wait(ctx, object.NewTask(s.client, t.Self), nil); err != nil && s.passing(err) {
				return err
			}
		}
	}
	return nil
}

// A creation has the arguments of CreateVM.
type creation struct {
	folder, pool reference
	host         *object.HostSystem // nil leaves the choice to vCenter
	spec         types.VirtualMachineConfigSpec
	needs        []need
}

func (s *session) prepareCreation(ctx context.Context, h vcenter.Hardware, key string) (c creation, err error) {
	if c.folder, err = s.byPath(ctx, "folder", h.Folder); err != nil {
		return c, err
	}
	if c.pool, err = s.byPath(ctx, "resource pool", h.ResourcePool); err != nil {
		return c, err
	}
	if err = s.specify(ctx, &c, h, key); err != nil {
		return c, err
	}
	c.host, err = s.chooseHost(ctx, c.pool, c.needs)
	return c, err
}

// created looks for the VM that was created with the key. Any other VM with its BIOS UUID is an error.
func (s *session) created(ctx context.Context, h vcenter.Hardware, key string) (ref vcenter.Ref, found bool, err error) {
	var all []machine
	for _, uuid := range vcenter.UUIDForms(h.BIOSUUID) {
		machines, err := s.search(ctx, uuid, false)
		if err != nil {
			return ref, false, err
		}
		all = append(all, machines...)
	}
	switch {
	case len(all) == 0:
		return ref, false, nil
	case len(all) > 1:
		return ref, false, s.duplicates(ctx, "BIOS", h.BIOSUUID, all)
	case all[0].option(keyOption) != key:
		return ref, false, fail(vcenter.ErrAmbiguous, hintForeign, "VM %s already has the BIOS UUID %s", all[0].Name, h.BIOSUUID)
	}
	return refOf(all[0].Config), true, nil
}

func (s *session) byPath(ctx context.Context, kind, path string) (reference, error) {
	if path == "" {
		return reference{}, fail(vcenter.ErrRefused, hintByHand, "the VM's %s was not recorded, because the vCenter user could not see it", kind)
	}
	found, err := object.NewSearchIndex(s.client).FindByInventoryPath(ctx, path)
	if err != nil {
		return reference{}, err
	} else if found == nil {
		return reference{}, missing(kind, path)
	}
	return found.Reference(), nil
}

// specify fills in the spec and the needs of a creation.
func (s *session) specify(ctx context.Context, c *creation, h vcenter.Hardware, key string) error {
	spec := &c.spec
	*spec = types.VirtualMachineConfigSpec{
		Name: h.Name, Uuid: h.BIOSUUID, GuestId: h.GuestID, Version: h.Version, NumCPUs: h.CPUs, MemoryMB: h.MemoryMiB, Firmware: h.Firmware,
		Files:       &types.VirtualMachineFileInfo{VmPathName: "[" + h.Datastore + "]"}, // vCenter chooses an unused directory.
		BootOptions: &types.VirtualMachineBootOptions{EfiSecureBootEnabled: &h.SecureBoot},
		ExtraConfig: []types.BaseOptionValue{&types.OptionValue{Key: keyOption, Value: key}},
	}
	if h.CoresPerSocket > 0 {
		spec.NumCoresPerSocket = &h.CoresPerSocket
	}
	if h.DiskUUIDs {
		spec.ExtraConfig = append(spec.ExtraConfig, &types.OptionValue{Key: diskUUIDsOption, Value: "TRUE"})
	}
	datacenter, err := s.datacenterOf(ctx, c.folder)
	if err != nil {
		return err
	}
	devices, err := storageDevices(h)
	if err != nil {
		return err
	}
	for i, card := range h.Cards {
		device, network, err := s.cardDevice(ctx, datacenter, card)
		if err != nil {
			return err
		}
		c.needs = append(c.needs, need{network, "network " + card.Network})
		device.GetVirtualDevice().Key = devices.NewKey()
		devices = append(devices, device)
		// Without this, ESXi can refuse a manual address from the ranges that VMware generates.
		spec.ExtraConfig = append(spec.ExtraConfig, &types.OptionValue{Key: fmt.Sprintf("ethernet%d.checkMACAddress", i), Value: "FALSE"})
	}
	for _, device := range devices {
		change := &types.VirtualDeviceConfigSpec{Operation: types.VirtualDeviceConfigSpecOperationAdd, Device: device}
		if _, ok := device.(*types.VirtualDisk); ok {
			change.FileOperation = types.VirtualDeviceConfigSpecFileOperationCreate
		}
		spec.DeviceChange = append(spec.DeviceChange, change)
	}
	return s.checkDatastores(ctx, c, datacenter, h)
}

// checkDatastores fails unless the datastores exist and can hold the thick disks. How much a thin
// disk will need is not known. It adds the datastores to the needs of the creation.
func (s *session) checkDatastores(ctx context.Context, c *creation, datacenter *object.Datacenter, h vcenter.Hardware) error {
	needed := map[string]int64{h.Datastore: 1 << 20}
	for _, disk := range h.Disks {
		if name := cmp.Or(disk.Datastore, h.Datastore); disk.Thin {
			needed[name] += 1 << 20
		} else {
			needed[name] += disk.Bytes
		}
	}
	for name, bytes := range needed {
		datastore, err := s.datastore(ctx, datacenter, name)
		if err == nil {
			err = s.checkSpace(ctx, datastore, bytes)
		}
		if err != nil {
			return err
		}
		c.needs = append(c.needs, need{datastore, "datastore " + name})
	}
	return nil
}

func inSlot(device *types.VirtualDevice, slot int32) {
	if slot > 0 {
		device.SlotInfo = &types.VirtualDevicePciBusSlotInfo{PciSlotNumber: slot}
	}
}

// storageDevices returns the controllers and disks to add. New devices have negative keys.
func storageDevices(h vcenter.Hardware) (devices object.VirtualDeviceList, err error) {
	keys := map[int32]int32{}
	for _, c := range h.Controllers {
		if c.Type == "ide" { // Every VM has the same two.
			keys[c.Key] = 200 + c.Bus
			continue
		}
		device, ok := controllerTypes()[c.Type]
		if !ok {
			return nil, fail(vcenter.ErrRefused, hintByHand, "cannot create a controller of type %q", c.Type)
		}
		if scsi, ok := device.(types.BaseVirtualSCSIController); ok {
			scsi.GetVirtualSCSIController().SharedBus, scsi.GetVirtualSCSIController().ScsiCtlrUnitNumber = types.VirtualSCSISharingNoSharing, 7
		}
		controller := device.(types.BaseVirtualController).GetVirtualController()
		controller.Key, controller.BusNumber = devices.NewKey(), c.Bus
		inSlot(&controller.VirtualDevice, c.Slot)
		keys[c.Key], devices = controller.Key, append(devices, device)
	}
	for _, d := range h.Disks {
		backing := &types.VirtualDiskFlatVer2BackingInfo{DiskMode: string(types.VirtualDiskModePersistent), ThinProvisioned: &d.Thin, Uuid: d.UUID}
		if d.Datastore != "" && d.Datastore != h.Datastore { // Without a name, the disk goes into the VM's directory.
			backing.FileName = "[" + d.Datastore + "]"
		}
		devices = append(devices, &types.VirtualDisk{
			VirtualDevice:   types.VirtualDevice{Key: devices.NewKey(), ControllerKey: keys[d.Controller], UnitNumber: &d.Unit, Backing: backing},
			CapacityInBytes: d.Bytes, CapacityInKB: d.Bytes >> 10,
		})
	}
	return devices, nil
}

// cardDevice returns a card, and the network to which it is connected.
func (s *session) cardDevice(ctx context.Context, datacenter *object.Datacenter, c vcenter.Card) (types.BaseVirtualDevice, reference, error) {
	device, ok := cardTypes()[c.Type]
	if !ok || c.Network == "" {
		return nil, reference{}, fail(vcenter.ErrRefused, hintByHand, "the type or port group of network card %s is not supported, or the vCenter user could not see it", c.MAC)
	}
	networks, err := s.members(ctx, datacenter, "network", c.Network)
	if err != nil {
		return nil, reference{}, err
	}
	card := device.(types.BaseVirtualEthernetCard).GetVirtualEthernetCard()
	card.AddressType, card.MacAddress = string(types.VirtualEthernetCardMacTypeManual), c.MAC
	card.Connectable = &types.VirtualDeviceConnectInfo{StartConnected: !c.Disconnected, AllowGuestControl: true}
	inSlot(&card.VirtualDevice, c.Slot)
	for _, network := range networks { // Port groups on different switches can have the same name.
		if (network.Type == "Network") != (c.Switch == "") {
			continue
		}
		var onSwitch string
		if card.Backing, onSwitch, err = s.backingOf(ctx, network, c.Network); err != nil {
			return nil, reference{}, err
		}
		if strings.EqualFold(onSwitch, c.Switch) || len(networks) == 1 {
			return device, network, nil
		}
	}
	return nil, reference{}, missing("network", c.Network)
}

// backingOf returns the backing of a card on a network, and the network's value of Card.Switch.
func (s *session) backingOf(ctx context.Context, network reference, name string) (backing types.BaseVirtualDeviceBackingInfo, onSwitch string, err error) {
	switch network.Type {
	case "DistributedVirtualPortgroup":
		if backing, err = object.NewDistributedVirtualPortgroup(s.client, network).EthernetCardBackingInfo(ctx); err == nil {
			onSwitch = backing.(*types.VirtualEthernetCardDistributedVirtualPortBackingInfo).Port.SwitchUuid
		}
	case "OpaqueNetwork":
		if backing, err = object.NewOpaqueNetwork(s.client, network).EthernetCardBackingInfo(ctx); err == nil {
			onSwitch = backing.(*types.VirtualEthernetCardOpaqueNetworkBackingInfo).OpaqueNetworkId
		}
	default:
		backing = &types.VirtualEthernetCardNetworkBackingInfo{VirtualDeviceDeviceBackingInfo: types.VirtualDeviceDeviceBackingInfo{DeviceName: name}}
	}
	return backing, onSwitch, err
}
