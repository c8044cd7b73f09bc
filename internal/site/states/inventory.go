package states

// The states of a HostInventory. admin/v1/inventory.proto explains them.
const (
	InventoryListed      = "listed"
	InventoryNoLibvirt   = "no-libvirt"
	InventoryUnreachable = "unreachable"
	InventoryOutdated    = "outdated"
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
)
