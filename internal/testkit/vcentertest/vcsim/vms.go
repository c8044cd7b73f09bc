package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/vmware/govmomi/find"
	"github.com/vmware/govmomi/object"
	"github.com/vmware/govmomi/simulator"
	"github.com/vmware/govmomi/vapi/tags"
	"github.com/vmware/govmomi/vim25/types"

	"github.com/redoubt-dr/redoubt/internal/testkit/vcentertest"
	"github.com/redoubt-dr/redoubt/internal/vcenter"
)

const installImage = "[" + vcentertest.Datastore + "] install.iso"

func (s *server) withVM(ref types.ManagedObjectReference, visit func(*simulator.VirtualMachine)) {
	if vm, ok := s.registry.Get(ref).(*simulator.VirtualMachine); ok {
		s.registry.WithLock(&simulator.Context{Map: s.registry}, vm, func() { visit(vm) })
	}
}

func (s *server) eachVM(visit func(*simulator.VirtualMachine)) {
	for _, vm := range s.registry.All("VirtualMachine") {
		s.withVM(vm.Reference(), visit)
	}
}

func (s *server) finish(t *object.Task, err error) (types.AnyType, error) {
	if err != nil {
		return nil, err
	}
	task := s.registry.Get(t.Reference()).(*simulator.Task)
	task.Wait()
	if task.Info.Error != nil {
		return nil, fmt.Errorf("%s: %#v", task.Info.Name, task.Info.Error.Fault)
	}
	return task.Info.Result, nil
}

func (s *server) localPath(file string) string {
	var p object.DatastorePath
	p.FromString(file)
	return filepath.Join(s.registry.Any("Datastore").(*simulator.Datastore).Summary.Url, p.Path)
}

func (s *server) folder(ctx context.Context, path string) (*object.Folder, error) {
	index := object.NewSearchIndex(s.client)
	found, err := index.FindByInventoryPath(ctx, filepath.Join(vcentertest.RootFolder, path))
	if err != nil || found != nil {
		folder, _ := found.(*object.Folder)
		return folder, err
	}
	parent, err := s.folder(ctx, filepath.Dir(path))
	if err != nil {
		return nil, err
	}
	return parent.CreateFolder(ctx, filepath.Base(path))
}

func (s *server) devices(ctx context.Context, spec vcentertest.Spec) (devices object.VirtualDeviceList, err error) {
	scsi, err := devices.CreateSCSIController("pvscsi")
	if err != nil {
		return nil, err
	}
	devices = append(devices, scsi)
	for _, bytes := range spec.DiskBytes {
		disk := devices.CreateDisk(scsi.(types.BaseVirtualController), types.ManagedObjectReference{}, "")
		disk.Key, disk.CapacityInBytes, disk.CapacityInKB = devices.NewKey(), bytes, bytes>>10
		devices = append(devices, disk)
	}
	for i, mac := range spec.MACs {
		card := &types.VirtualVmxnet3{}
		card.Key, card.MacAddress, card.SlotInfo = devices.NewKey(), mac, &types.VirtualDevicePciBusSlotInfo{PciSlotNumber: int32(192 + 32*i)}
		card.Backing = &types.VirtualEthernetCardNetworkBackingInfo{VirtualDeviceDeviceBackingInfo: types.VirtualDeviceDeviceBackingInfo{DeviceName: vcentertest.Network}}
		if spec.Network != "" {
			network, err := find.NewFinder(s.client).Network(ctx, "/DC0/network/"+spec.Network)
			if err != nil {
				return nil, err
			}
			if card.Backing, err = network.EthernetCardBackingInfo(ctx); err != nil {
				return nil, err
			}
		}
		devices = append(devices, card)
	}
	if spec.Drive {
		drive := &types.VirtualCdrom{VirtualDevice: types.VirtualDevice{Key: devices.NewKey(), ControllerKey: 200, UnitNumber: new(int32)}}
		devices = append(devices, devices.InsertIso(drive, installImage))
		err = os.WriteFile(s.localPath(installImage), nil, 0o644)
	}
	return devices, err
}

func (s *server) add(ctx context.Context, spec vcentertest.Spec) (ref vcenter.Ref, err error) {
	folder, err := s.folder(ctx, spec.Folder)
	if err != nil {
		return ref, err
	}
	devices, err := s.devices(ctx, spec)
	if err != nil {
		return ref, err
	}
	config := types.VirtualMachineConfigSpec{
		Name: strings.NewReplacer("%", "_", "/", "_").Replace(spec.Name), Uuid: spec.BIOSUUID, InstanceUuid: spec.InstanceUUID, GuestId: cmp.Or(spec.GuestID, "debian12_64Guest"), Firmware: spec.Firmware,
		NumCPUs: 4, NumCoresPerSocket: new(int32(2)), MemoryMB: 1024, Version: "vmx-19",
		Files:       &types.VirtualMachineFileInfo{VmPathName: "[" + vcentertest.Datastore + "]"},
		ExtraConfig: []types.BaseOptionValue{&types.OptionValue{Key: "disk.enableUUID", Value: "TRUE"}},
	}
	if config.DeviceChange, err = devices.ConfigSpec(types.VirtualDeviceConfigSpecOperationAdd); err != nil {
		return ref, err
	}
	pool := s.registry.Any("ClusterComputeResource").(*simulator.ClusterComputeResource).ResourcePool
	result, err := s.finish(folder.CreateVM(ctx, config, object.NewResourcePool(s.client, *pool), object.NewHostSystem(s.client, s.hosts[1].Self)))
	if err != nil {
		return ref, err
	}
	created := result.(types.ManagedObjectReference)
	s.withVM(created, func(vm *simulator.VirtualMachine) {
		ref = vcenter.Ref{InstanceUUID: vm.Config.InstanceUuid, BIOSUUID: vm.Config.Uuid}
		vm.Name = strings.NewReplacer("%", "%25", "/", "%2f").Replace(spec.Name) // The simulator's CreateVM fails for such names.
		vm.Config.Template, vm.Guest.HostName = spec.Template, spec.HostName
		vm.Config.BootOptions = &types.VirtualMachineBootOptions{
			EfiSecureBootEnabled: &spec.SecureBoot, BootOrder: object.VirtualDeviceList(vm.Config.Hardware.Device).BootOrder(spec.BootOrder),
		}
		s.addExtras(vm, spec)
		if len(spec.Addresses) > 0 {
			vm.Guest.IpAddress, vm.Guest.Net = spec.Addresses[0], []types.GuestNicInfo{{IpAddress: spec.Addresses}}
		}
	})
	for _, tag := range spec.Tags {
		if err := s.attach(ctx, tag, created); err != nil {
			return ref, err
		}
	}
	if spec.On {
		err = s.power(ctx, created, true)
	}
	return ref, err
}

func (s *server) attach(ctx context.Context, tag vcenter.Tag, vm types.ManagedObjectReference) (err error) {
	category := vcenter.Tag{Category: tag.Category}
	if s.tagIDs[category] == "" {
		s.tagIDs[category], err = s.tags.CreateCategory(ctx, &tags.Category{Name: tag.Category, Cardinality: "MULTIPLE"})
	}
	if s.tagIDs[tag] == "" && err == nil {
		s.tagIDs[tag], err = s.tags.CreateTag(ctx, &tags.Tag{Name: tag.Name, CategoryID: s.tagIDs[category]})
	}
	if err != nil {
		return err
	}
	return s.tags.AttachTag(ctx, s.tagIDs[tag], vm)
}

func (s *server) find(ref vcenter.Ref) (found types.ManagedObjectReference, err error) {
	err = errors.New("no such VM")
	s.eachVM(func(vm *simulator.VirtualMachine) {
		if vm.Config.InstanceUuid == ref.InstanceUUID && vm.Config.Uuid == ref.BIOSUUID {
			found, err = vm.Self, nil
		}
	})
	return found, err
}

func (s *server) power(ctx context.Context, ref types.ManagedObjectReference, on bool) (err error) {
	var was bool
	s.withVM(ref, func(vm *simulator.VirtualMachine) { was = running(vm) })
	if vm := object.NewVirtualMachine(s.client, ref); on && !was {
		s.update(func() { s.powerOns[ref]++ })
		_, err = s.finish(vm.PowerOn(ctx))
	} else if was && !on {
		_, err = s.finish(vm.PowerOff(ctx))
	}
	return err
}

func (s *server) setPower(ctx context.Context, ref vcenter.Ref, on bool) error {
	vm, err := s.find(ref)
	if err != nil {
		return err
	}
	return s.power(ctx, vm, on)
}

func (s *server) delete(ctx context.Context, ref vcenter.Ref) error {
	vm, err := s.find(ref)
	if err == nil {
		err = s.power(ctx, vm, false)
	}
	if err == nil {
		_, err = s.finish(object.NewVirtualMachine(s.client, vm).Destroy(ctx))
	}
	return err
}

func (s *server) imageOf(vm *simulator.VirtualMachine) string {
	for _, device := range vm.Config.Hardware.Device {
		d := device.GetVirtualDevice()
		if iso, ok := d.Backing.(*types.VirtualCdromIsoBackingInfo); ok && d.Connectable.StartConnected {
			return s.localPath(iso.FileName)
		}
	}
	return ""
}

func bootName(device types.BaseVirtualMachineBootOptionsBootableDevice) string {
	name := strings.TrimPrefix(fmt.Sprintf("%T", device), "*types.VirtualMachineBootOptionsBootable")
	return strings.ToLower(strings.TrimSuffix(name, "Device"))
}

func (s *server) list() (states []vcentertest.State) {
	s.eachVM(func(vm *simulator.VirtualMachine) {
		config, _ := json.Marshal(vm.Config)
		state := vcentertest.State{
			Ref: vcenter.Ref{InstanceUUID: vm.Config.InstanceUuid, BIOSUUID: vm.Config.Uuid}, Name: vm.Name,
			Power: vcenter.Power(vm.Summary.Runtime.PowerState), Firmware: vm.Config.Firmware, Image: s.imageOf(vm), Config: string(config),
		}
		s.update(func() { state.PowerOns = s.powerOns[vm.Self] })
		for _, device := range vm.Config.Hardware.Device {
			switch d := device.(type) {
			case *types.VirtualDisk:
				state.DiskBytes = append(state.DiskBytes, d.CapacityInBytes)
			case *types.VirtualCdrom:
				state.Drives++
			case types.BaseVirtualEthernetCard:
				state.MACs = append(state.MACs, d.GetVirtualEthernetCard().MacAddress)
			}
		}
		for _, device := range vm.Config.BootOptions.BootOrder {
			state.BootOrder = append(state.BootOrder, bootName(device))
		}
		dir := filepath.Dir(s.localPath(vm.Config.Files.VmPathName))
		files, _ := os.ReadDir(dir)
		for _, file := range files {
			state.Files = append(state.Files, filepath.Join(dir, file.Name()))
		}
		states = append(states, state)
	})
	slices.SortFunc(states, func(a, b vcentertest.State) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.InstanceUUID, b.InstanceUUID))
	})
	return states
}
