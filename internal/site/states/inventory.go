package states

// The states of a HostInventory. admin/v1/inventory.proto explains them.
const (
	InventoryListed      = "listed"
	InventoryNoLibvirt   = "no-libvirt"
	InventoryUnreachable = "unreachable"
	InventoryFailed      = "failed"
)

// The protection of an InventoryMachine. admin/v1/inventory.proto explains the values.
const (
	MachineUnprotected = "unprotected"
	MachineBlocked     = "blocked"
	MachineProtecting  = "protecting"
	MachineFailed      = "failed"
	MachineMoving      = "moving"
	MachinePartial     = "partial"
	MachineProtected   = "protected"

	MachineReleasing     = "releasing"
	MachineReleaseFailed = "release-failed"
)

// A VCenterMachine is MachineProtected, MachineUnprotected or one of these.
const (
	MachineUnsupported = "unsupported"
	MachineAmbiguous   = "ambiguous"
)

// The outcomes of a PowerOff. admin/v1/vcenter.proto explains them.
const (
	PoweredOff       = "powered-off"
	AlreadyOff       = "already-off"
	PowerOffFailed   = "failed"
	PowerOffNoAnswer = "no-answer"
)
