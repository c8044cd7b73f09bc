package vcenter

// ProgramName is the name of the program that talks to vCenter.
const ProgramName = "redoubt-vcenter"

// ImageName returns the name under which BootImage stores the image in the VM's directory. Several VMs
// can share a directory.
func ImageName(vm Ref) string { return "redoubt-rescue-" + vm.InstanceUUID + ".iso" }

// An Operation names a method of Client in a Request.
type Operation string

// The operations.
const (
	OpCheck       Operation = "check"
	OpInventory   Operation = "inventory"
	OpDescribe    Operation = "describe"
	OpPowerOff    Operation = "power_off"
	OpPowerOn     Operation = "power_on"
	OpBootImage   Operation = "boot_image"
	OpRestoreBoot Operation = "restore_boot"
	OpCreate      Operation = "create"
	OpCheckCreate Operation = "check_create"
)

// A Request is the program's input.
type Request struct {
	Operation  Operation  `json:"operation"`
	Connection Connection `json:"connection"`
	VM         Ref        `json:"vm,omitzero"`
	Image      string     `json:"image,omitempty"`
	Boot       Boot       `json:"boot,omitzero"`
	Hardware   Hardware   `json:"hardware,omitzero"`
	Key        string     `json:"key,omitempty"`
}

// A Reply is one line of the program's output: a change, or else the outcome.
type Reply struct {
	Change *Change `json:"change,omitempty"`

	Done        bool        `json:"done,omitempty"`
	Failure     *Failure    `json:"failure,omitempty"`
	About       About       `json:"about,omitzero"`
	Inventory   Inventory   `json:"inventory,omitzero"`
	Description Description `json:"description,omitzero"`
	VM          Ref         `json:"vm,omitzero"`
}
