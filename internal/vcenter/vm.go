package vcenter

import "fmt"

// A Ref identifies one VM. Both UUIDs are in lower case.
type Ref struct {
	InstanceUUID string `json:"instance_uuid"` // assigned by vCenter
	BIOSUUID     string `json:"bios_uuid"`     // seen by the guest
}

// A VM is an entry of the inventory. Its texts come from vCenter's users and from the guest.
type VM struct {
	Ref
	Name      string   `json:"name"`
	Folder    string   `json:"folder"` // the inventory path, such as /Berlin/vm/Production
	Windows   bool     `json:"windows,omitempty"`
	GuestID   string   `json:"guest_id,omitempty"` // such as rhel9_64Guest; from VMware Tools, or else from the VM's settings
	Template  bool     `json:"template,omitempty"`
	Power     Power    `json:"power"`
	MACs      []string `json:"macs,omitempty"`      // in lower case
	Addresses []string `json:"addresses,omitempty"` // from VMware Tools: valid, not link-local, and the main one first
	HostName  string   `json:"host_name,omitempty"` // from VMware Tools
	Tags      []Tag    `json:"tags,omitempty"`
}

// Path returns the VM's inventory path.
func (v VM) Path() string { return v.Folder + "/" + v.Name }

// Power is the power state of a VM.
type Power string

// The power states, as vCenter spells them. A VM can also be suspended.
const (
	PoweredOn  Power = "poweredOn"
	PoweredOff Power = "poweredOff"
)

// A Tag is a vSphere tag. Its name is unique only within its category.
type Tag struct {
	Category string `json:"category"`
	Name     string `json:"name"`
}

// An Inventory lists the VMs that the user may see, sorted by path.
type Inventory struct {
	VMs []VM `json:"vms"`
	// TagsError says why the tags could not be read. If it is set, no VM has tags.
	TagsError string `json:"tags_error,omitempty"`
}

// Hardware is what Create needs to build a replacement for a VM. Callers store it as JSON.
type Hardware struct {
	Name           string       `json:"name"`
	BIOSUUID       string       `json:"bios_uuid"`
	GuestID        string       `json:"guest_id"`
	Version        string       `json:"version"` // such as vmx-19
	CPUs           int32        `json:"cpus"`
	CoresPerSocket int32        `json:"cores_per_socket,omitempty"`
	MemoryMiB      int64        `json:"memory_mib"`
	Firmware       string       `json:"firmware"` // bios or efi
	SecureBoot     bool         `json:"secure_boot,omitempty"`
	DiskUUIDs      bool         `json:"disk_uuids,omitempty"` // disk.EnableUUID
	Folder         string       `json:"folder"`               // an inventory path
	ResourcePool   string       `json:"resource_pool"`        // an inventory path
	Datastore      string       `json:"datastore"`            // holds the VM's configuration
	Controllers    []Controller `json:"controllers,omitempty"`
	Disks          []Disk       `json:"disks,omitempty"`  // in the order of their device keys
	Cards          []Card       `json:"cards,omitempty"`  // in the order of their device keys
	Extras         *Extras      `json:"extras,omitempty"` // nil if an older version has made the record
}

// Extras are the features of a VM that Create cannot give to its replacement.
type Extras struct {
	Encrypted bool `json:"encrypted,omitempty"`
	TPM       bool `json:"tpm,omitempty"`
	RawDisks  int  `json:"raw_disks,omitempty"` // raw device mappings
}

// Losses returns a sentence for each way in which a replacement differs from the recorded VM. Storage
// policies are not recorded, because reading them would need another privilege.
func (h Hardware) Losses() []string {
	losses := []string{"the new VM gets the default storage policy of its datastores, whichever policy the old one had"}
	x := h.Extras
	if x == nil {
		return append(losses, "the new VM has no encryption, TPM or raw device mappings, and the record does not say whether the old one had any")
	}
	if x.Encrypted {
		losses = append(losses, "the old VM was encrypted, and the new one and its disks are not")
	}
	if x.TPM {
		losses = append(losses, "the new VM has no TPM, so keys that were sealed to the old one cannot be used")
	}
	if x.RawDisks > 0 {
		losses = append(losses, fmt.Sprintf("each raw device mapping (the old VM had %d) becomes a thick virtual disk, and its LUN keeps the old data", x.RawDisks))
	}
	return losses
}

// UnknownNetworks returns the MAC addresses of the cards whose network has no recorded name. Create
// fails if there are any.
func (h Hardware) UnknownNetworks() (macs []string) {
	for _, card := range h.Cards {
		if card.Network == "" {
			macs = append(macs, card.MAC)
		}
	}
	return macs
}

// A Controller is a disk controller.
type Controller struct {
	Key  int32  `json:"key"`
	Type string `json:"type"` // pvscsi, lsilogic, lsilogic-sas, buslogic, sata, nvme or ide
	Bus  int32  `json:"bus"`
	Slot int32  `json:"slot,omitempty"` // the PCI slot
}

// A Disk is a virtual disk.
type Disk struct {
	Controller int32  `json:"controller"` // the key of a Controller
	Unit       int32  `json:"unit"`
	Bytes      int64  `json:"bytes"`
	Datastore  string `json:"datastore"`
	Thin       bool   `json:"thin,omitempty"`
	UUID       string `json:"uuid,omitempty"` // the guest's serial number of the disk, with DiskUUIDs
}

// A Card is a network card.
type Card struct {
	Type         string `json:"type"` // such as vmxnet3 or e1000e
	MAC          string `json:"mac"`
	Network      string `json:"network"`          // the name of the port group
	Switch       string `json:"switch,omitempty"` // the UUID of a distributed switch, or the ID of an opaque network of NSX
	Slot         int32  `json:"slot,omitempty"`   // the PCI slot, from which the guest derives names such as ens192
	Disconnected bool   `json:"disconnected,omitempty"`
}

// Boot holds the settings that BootImage changes and RestoreBoot puts back. Callers store it as JSON.
type Boot struct {
	Order  []BootDevice `json:"order,omitempty"` // empty if the firmware decides
	Drives []Drive      `json:"drives,omitempty"`
}

// A BootDevice is an entry of the boot order.
type BootDevice struct {
	Type string `json:"type"`          // cdrom, disk, ethernet or floppy
	Key  int32  `json:"key,omitempty"` // the device key of a disk or network card
}

// A Drive is a CD drive.
type Drive struct {
	Key            int32  `json:"key"`
	Backing        string `json:"backing"`        // iso, host, host-passthrough, client or client-passthrough
	Name           string `json:"name,omitempty"` // the image's datastore path, or the device's name
	StartConnected bool   `json:"start_connected,omitempty"`
}

// A Description is the present state of one VM.
type Description struct {
	Ref
	Power    Power    `json:"power"`
	Hardware Hardware `json:"hardware"`
	Boot     Boot     `json:"boot"`
	// ImageAttached is set between BootImage and RestoreBoot. Boot then shows the changed settings,
	// and must not replace the stored ones.
	ImageAttached bool `json:"image_attached,omitempty"`
	// CannotBoot is the privilege or the view of the datastore that BootImage would lack, or nil.
	CannotBoot *Failure `json:"cannot_boot,omitempty"`
}

// A Change is something that an operation did to a VM or its files.
type Change struct {
	Kind   ChangeKind `json:"kind"`
	VM     Ref        `json:"vm"`
	Name   string     `json:"name"`             // the VM's name
	Detail string     `json:"detail,omitempty"` // the datastore path of an image, if one is involved
}

// ChangeKind says what a Change did.
type ChangeKind string

// The kinds of changes.
const (
	ChangePowerOff    ChangeKind = "power_off"
	ChangePowerOn     ChangeKind = "power_on"
	ChangeUpload      ChangeKind = "upload_image"
	ChangeAttach      ChangeKind = "attach_image"
	ChangeRestoreBoot ChangeKind = "restore_boot"
	ChangeDeleteImage ChangeKind = "delete_image"
	ChangeEmptyDrive  ChangeKind = "empty_drive"
	ChangeCreate      ChangeKind = "create"
)

// String describes the change, for example "powered off VM web1".
func (c Change) String() string {
	switch c.Kind {
	case ChangePowerOff:
		return "powered off VM " + c.Name
	case ChangePowerOn:
		return "powered on VM " + c.Name
	case ChangeUpload:
		return "uploaded " + c.Detail + " for VM " + c.Name
	case ChangeAttach:
		return "set VM " + c.Name + " to boot from " + c.Detail
	case ChangeRestoreBoot:
		return "restored the boot order and CD drive of VM " + c.Name
	case ChangeDeleteImage:
		return "deleted " + c.Detail + " of VM " + c.Name
	case ChangeEmptyDrive:
		return "left the CD drive of VM " + c.Name + " empty, because vCenter refused " + c.Detail
	case ChangeCreate:
		return "created VM " + c.Name
	}
	return "changed VM " + c.Name + " (" + string(c.Kind) + ")"
}
