package main

import (
	"context"
	"slices"

	"github.com/vmware/govmomi/object"
	"github.com/vmware/govmomi/simulator"
	"github.com/vmware/govmomi/vim25/methods"
	"github.com/vmware/govmomi/vim25/mo"
	"github.com/vmware/govmomi/vim25/soap"
	"github.com/vmware/govmomi/vim25/types"

	"github.com/redoubt-dr/redoubt/internal/testkit/vcentertest"
)

func (s *server) network(name string) mo.Entity {
	return s.registry.FindByName(name, s.registry.Any("Datacenter").(*simulator.Datacenter).Network)
}

// arrange gives the hosts and networks the properties that package vcentertest describes.
func (s *server) arrange() {
	datacenter, opaque := s.registry.Any("Datacenter").(*simulator.Datacenter), s.registry.Any("OpaqueNetwork").(*mo.OpaqueNetwork)
	if opaque.Entity().Name = vcentertest.Opaque; !slices.Contains(datacenter.Network, opaque.Self) {
		datacenter.Network = append(datacenter.Network, opaque.Self)
	}
	for _, ref := range s.registry.Any("ClusterComputeResource").(*simulator.ClusterComputeResource).Host {
		host := s.registry.Get(ref).(*simulator.HostSystem)
		host.Network = slices.Clone(datacenter.Network)
		s.hosts = append(s.hosts, host)
	}
	s.hosts[0].Runtime.InMaintenanceMode = true
	plain, imported := s.network(vcentertest.Distributed).(*simulator.DistributedVirtualPortgroup), s.network(vcentertest.Imported).(*simulator.DistributedVirtualPortgroup)
	plain.Key, imported.Key = imported.Key, plain.Key
}

// addExtras gives a VM what VMware's simulator cannot create.
func (s *server) addExtras(vm *simulator.VirtualMachine, spec vcentertest.Spec) {
	if spec.Extras.Encrypted {
		vm.Config.KeyId = &types.CryptoKeyId{KeyId: "key"}
	}
	if spec.Extras.TPM {
		vm.Config.Hardware.Device = append(vm.Config.Hardware.Device, &types.VirtualTPM{VirtualDevice: types.VirtualDevice{Key: 11000}})
	}
	for _, device := range vm.Config.Hardware.Device {
		switch d := device.(type) {
		case *types.VirtualDisk:
			flat := d.Backing.(*types.VirtualDiskFlatVer2BackingInfo)
			if spec.Extras.RawDisks--; spec.Extras.RawDisks >= 0 {
				d.Backing = &types.VirtualDiskRawDiskMappingVer1BackingInfo{VirtualDeviceFileBackingInfo: flat.VirtualDeviceFileBackingInfo}
			} else if spec.Snapshot {
				d.Backing = &types.VirtualDiskFlatVer2BackingInfo{VirtualDeviceFileBackingInfo: flat.VirtualDeviceFileBackingInfo, Uuid: flat.Uuid, Parent: flat}
			}
		case *types.VirtualVmxnet3:
			if spec.Network == vcentertest.Opaque { // The simulator has replaced it with a port group.
				network := s.network(spec.Network).(*mo.OpaqueNetwork)
				d.Backing = &types.VirtualEthernetCardOpaqueNetworkBackingInfo{OpaqueNetworkId: network.Summary.(*types.OpaqueNetworkSummary).OpaqueNetworkId}
				vm.Network = []types.ManagedObjectReference{network.Self}
			}
		}
	}
}

// A slowCreation is the task of Faults.SlowCreate.
type slowCreation struct {
	request *types.CreateVM_Task
	folder  types.ManagedObjectReference
	task    *simulator.Task
	reads   int
}

func (h *handler) CreateVMTask(ctx *simulator.Context, req *types.CreateVM_Task) soap.HasFault {
	folder := h.registry.Get(h.self).(*simulator.Folder)
	task := simulator.CreateTask(folder, "createVm", nil)
	ref := h.registry.Put(task).Reference()
	if !slices.Contains(folder.RecentTask, ref) {
		ctx.Update(folder, []types.PropertyChange{{Name: "recentTask", Val: append(folder.RecentTask, ref)}})
	}
	h.update(func() { h.slow, h.faults.SlowCreate = &slowCreation{request: req, folder: h.self, task: task}, false })
	return &methods.CreateVM_TaskBody{Res: &types.CreateVM_TaskResponse{Returnval: ref}}
}

// continueCreation finishes a slow creation if this is the second request for its task.
func (s *server) continueCreation(req *types.RetrievePropertiesEx) {
	var due *slowCreation
	s.update(func() {
		if c := s.slow; c != nil && slices.ContainsFunc(req.SpecSet[0].ObjectSet, func(o types.ObjectSpec) bool { return o.Obj == c.task.Self }) {
			if c.reads++; c.reads == 2 {
				due, s.slow = c, nil
			}
		}
	})
	if due == nil {
		return
	}
	r := due.request
	if _, err := s.finish(object.NewFolder(s.client, due.folder).CreateVM(context.Background(), r.Config, object.NewResourcePool(s.client, r.Pool), object.NewHostSystem(s.client, *r.Host))); err != nil {
		panic(err)
	}
	s.registry.WithLock(&simulator.Context{Map: s.registry}, due.task, func() { due.task.Info.State = types.TaskInfoStateSuccess })
}
