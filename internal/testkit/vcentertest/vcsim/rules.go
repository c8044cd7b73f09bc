package main

import (
	"os"
	"slices"

	"github.com/vmware/govmomi/simulator"
	"github.com/vmware/govmomi/vim25/methods"
	"github.com/vmware/govmomi/vim25/mo"
	"github.com/vmware/govmomi/vim25/soap"
	"github.com/vmware/govmomi/vim25/types"

	"github.com/redoubt-dr/redoubt/internal/testkit/vcentertest"
)

// privilegesFor returns what the vSphere API reference requires for a method.
func privilegesFor(method string) []string {
	return map[string][]string{
		"PowerOffVM_Task":          {"VirtualMachine.Interact.PowerOff"},
		"PowerOnVM_Task":           {"VirtualMachine.Interact.PowerOn"},
		"AnswerVM":                 {"VirtualMachine.Interact.AnswerQuestion"},
		"ReconfigVM_Task":          {"VirtualMachine.Config.Settings", "VirtualMachine.Interact.SetCDMedia", "VirtualMachine.Interact.DeviceConnection"},
		"DeleteDatastoreFile_Task": {"Datastore.FileManagement"},
		"CreateVM_Task": {
			"VirtualMachine.Inventory.Create", "VirtualMachine.Config.AddNewDisk", "VirtualMachine.Config.AdvancedConfig",
			"Datastore.AllocateSpace", "Network.Assign", "Resource.AssignVMToPool",
		},
	}[method]
}

func (s *server) denies(privilege string) bool { return slices.Contains(s.current().Deny, privilege) }

// intercept sees each SOAP call first. It can refuse the call, or return another object to handle it.
func (s *server) intercept(ctx *simulator.Context, m *simulator.Method) (mo.Reference, types.BaseMethodFault) {
	if m.Name == "Login" && m.Body.(*types.Login).UserName == vcentertest.User && !s.current().OtherPassword {
		s.update(func() { s.stats.Sessions++ })
	}
	if ctx.Session == nil || ctx.Session.UserName != vcentertest.User {
		return nil, nil
	}
	s.update(func() { s.stats.Methods[m.Name]++ })
	for _, privilege := range privilegesFor(m.Name) {
		if s.denies(privilege) {
			return nil, &types.NoPermission{Object: &m.This, PrivilegeId: privilege}
		}
	}
	var refusal types.BaseMethodFault
	switch body := m.Body.(type) {
	case *types.Logout:
		s.update(func() { s.stats.Sessions-- })
	case *types.HasPrivilegeOnEntities, *types.RefreshDatastore, *types.ReconfigVM_Task, *types.AnswerVM, *types.PowerOnVM_Task:
		h := &handler{s, m.This}
		m.This = types.ManagedObjectReference{} // Otherwise the simulator would prefer its own object.
		return h, nil
	case *types.CreateVM_Task:
		if s.current().DatastoreFull {
			refusal = &types.NoDiskSpace{Datastore: vcentertest.Datastore}
		} else if body.Host == nil || *body.Host == s.hosts[0].Self {
			refusal = &types.InvalidArgument{InvalidProperty: "host"}
		} else if s.current().SlowCreate {
			h := &handler{s, m.This}
			m.This = types.ManagedObjectReference{}
			return h, nil
		}
	case *types.RetrievePropertiesEx:
		s.continueCreation(body)
	case *types.DVSManagerLookupDvPortGroup:
		if s.current().HiddenNetworks {
			refusal = &types.NoPermission{PrivilegeId: "System.View"}
		}
	case *types.DeleteDatastoreFile_Task:
		s.eachVM(func(vm *simulator.VirtualMachine) {
			if running(vm) && s.imageOf(vm) == s.localPath(body.Name) {
				refusal = &types.FileLocked{FileFault: types.FileFault{File: body.Name}}
			}
		})
	}
	return nil, refusal
}

func running(vm *simulator.VirtualMachine) bool {
	return vm.Runtime.PowerState == types.VirtualMachinePowerStatePoweredOn
}

// A handler stands in for an object. The simulator locks the object, and calls the method by its name.
type handler struct {
	*server
	self types.ManagedObjectReference
}

func (h *handler) Reference() types.ManagedObjectReference { return h.self }

func (h *handler) vm() *simulator.VirtualMachine {
	return h.registry.Get(h.self).(*simulator.VirtualMachine)
}

func (h *handler) HasPrivilegeOnEntities(req *types.HasPrivilegeOnEntities) soap.HasFault {
	res := &types.HasPrivilegeOnEntitiesResponse{}
	for _, entity := range req.Entity {
		if entity.Type == "Folder" && h.denies("System.Read") {
			return &methods.HasPrivilegeOnEntitiesBody{Fault_: simulator.Fault("", &types.NoPermission{Object: &entity, PrivilegeId: "System.Read"})}
		}
		held := types.EntityPrivilege{Entity: entity}
		for _, id := range req.PrivId {
			held.PrivAvailability = append(held.PrivAvailability, types.PrivilegeAvailability{PrivId: id, IsGranted: !h.denies(id)})
		}
		res.Returnval = append(res.Returnval, held)
	}
	return &methods.HasPrivilegeOnEntitiesBody{Res: res}
}

func (h *handler) RefreshDatastore(ctx *simulator.Context, req *types.RefreshDatastore) soap.HasFault {
	datastore := h.registry.Get(h.self).(*simulator.Datastore)
	res := datastore.RefreshDatastore(ctx, req)
	if h.current().DatastoreFull {
		datastore.Summary.FreeSpace = 0
	}
	return res
}

func (h *handler) PowerOnVMTask(ctx *simulator.Context, req *types.PowerOnVM_Task) soap.HasFault {
	vm := h.vm()
	if image := h.imageOf(vm); image != "" {
		if _, err := os.Stat(image); err != nil || h.current().NoMedium && image == h.localPath(installImage) {
			return &methods.PowerOnVM_TaskBody{Fault_: simulator.Fault("file not found", &types.FileNotFound{FileFault: types.FileFault{File: image}})}
		}
	}
	if !running(vm) {
		h.update(func() { h.powerOns[h.self]++ })
	}
	return vm.PowerOnVMTask(ctx, req)
}

func (h *handler) ReconfigVMTask(ctx *simulator.Context, req *types.ReconfigVM_Task) soap.HasFault {
	vm := h.vm()
	for _, change := range req.Spec.DeviceChange {
		iso, ok := change.GetVirtualDeviceConfigSpec().Device.GetVirtualDevice().Backing.(*types.VirtualCdromIsoBackingInfo)
		if ok && iso.FileName == installImage && h.current().NoBrowse {
			return &methods.ReconfigVM_TaskBody{Fault_: simulator.Fault("", &types.NoPermission{PrivilegeId: "Datastore.Browse"})}
		}
	}
	if given := req.Spec.BootOptions; given != nil { // VMware's simulator would replace all options.
		merged := *vm.Config.BootOptions
		if len(given.BootOrder) > 0 {
			merged.BootOrder = slices.DeleteFunc(given.BootOrder, func(d types.BaseVirtualMachineBootOptionsBootableDevice) bool { return bootName(d) == "" })
		}
		req.Spec.BootOptions = &merged
	}
	if !running(vm) || len(req.Spec.DeviceChange) == 0 {
		return vm.ReconfigVMTask(ctx, req)
	}
	if req.Spec.DeviceChange[0].GetVirtualDeviceConfigSpec().Operation != types.VirtualDeviceConfigSpecOperationEdit {
		return &methods.ReconfigVM_TaskBody{Fault_: simulator.Fault("the VM is running", &types.InvalidPowerState{ExistingState: vm.Runtime.PowerState})}
	}
	vm.Runtime.Question = &types.VirtualMachineQuestionInfo{
		Id: "door", Text: "The guest operating system has locked the CD-ROM door. Disconnect anyway and override the lock?",
		Message: []types.VirtualMachineMessage{{Id: "msg.cdromdisconnect.locked"}},
		Choice: types.ChoiceOption{DefaultIndex: 1, ChoiceInfo: []types.BaseElementDescription{
			&types.ElementDescription{Key: "0", Description: types.Description{Label: "button.yes", Summary: "Yes"}},
			&types.ElementDescription{Key: "1", Description: types.Description{Label: "button.no", Summary: "No"}},
		}},
	}
	task := simulator.CreateTask(vm, "reconfigVm", nil)
	ref := h.registry.Put(task).Reference()
	h.update(func() {
		h.blocked[h.self] = func(ctx *simulator.Context) {
			vm.ReconfigVMTask(ctx, req) // It keeps the VM locked until it has finished.
			h.registry.WithLock(ctx, task, func() { task.Info.State = types.TaskInfoStateSuccess })
		}
	})
	return &methods.ReconfigVM_TaskBody{Res: &types.ReconfigVM_TaskResponse{Returnval: ref}}
}

func (h *handler) AnswerVM(ctx *simulator.Context, req *types.AnswerVM) soap.HasFault {
	vm := h.vm()
	if vm.Runtime.Question == nil || req.QuestionId != "door" || req.AnswerChoice != "0" {
		return &methods.AnswerVMBody{Fault_: simulator.Fault("wrong answer", &types.InvalidArgument{})}
	}
	vm.Runtime.Question = nil
	var proceed func(*simulator.Context)
	h.update(func() { proceed = h.blocked[h.self] })
	proceed(ctx)
	return &methods.AnswerVMBody{Res: &types.AnswerVMResponse{}}
}
