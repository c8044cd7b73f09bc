package vcenter

// Privileges returns the vSphere privileges that powering a VM off and failing back to it need,
// beyond those of the role Read-only.
func Privileges() []string {
	return []string{
		"Datastore.Browse",
		"Datastore.FileManagement",
		"VirtualMachine.Config.AddRemoveDevice",
		"VirtualMachine.Config.EditDevice",
		"VirtualMachine.Config.Settings",
		"VirtualMachine.Interact.AnswerQuestion",
		"VirtualMachine.Interact.DeviceConnection",
		"VirtualMachine.Interact.PowerOff",
		"VirtualMachine.Interact.PowerOn",
		"VirtualMachine.Interact.SetCDMedia",
	}
}

// CreatePrivileges returns the further privileges that creating a replacement VM needs.
func CreatePrivileges() []string {
	return []string{
		"Datastore.AllocateSpace",
		"Network.Assign",
		"Resource.AssignVMToPool",
		"VirtualMachine.Config.AddNewDisk",
		"VirtualMachine.Config.AdvancedConfig",
		"VirtualMachine.Inventory.Create",
	}
}
