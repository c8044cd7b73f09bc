// Package server has the types that the parts of whole-server protection share.
// docs/internals/server.md describes how the parts work together.
package server

import (
	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/vm/readdress"
)

// Disk is a disk at the bottom of a server's storage stack, beneath partitions, LVM, md and dm-crypt.
type Disk struct {
	Name           string `json:"name"`   // in the group; it does not change when the kernel renames the disk
	Device         string `json:"device"` // the kernel's name, such as sda, when the disk was last seen
	Size           uint64 `json:"size"`   // in bytes
	Sector         uint32 `json:"sector"` // logical, in bytes
	PhysicalSector uint32 `json:"physical_sector,omitempty"`
	Serial         string `json:"serial,omitempty"`
	WWID           string `json:"wwid,omitempty"`
	// ContentID is an identifier that is stored on the disk, such as that of its partition table.
	// It finds the disk again after a failback to new hardware.
	ContentID string `json:"content_id,omitempty"`

	// Queues are the kernel's names of the devices whose requests write to the disk: the disk
	// itself, or each of its paths.
	Queues []string `json:"-"`
	// Unsupported says why the disk cannot be protected. It is empty if it can.
	Unsupported string `json:"-"`
}

// NIC is a physical network interface.
type NIC struct {
	Name string `json:"name"`
	MAC  string `json:"mac"`
	Bond string `json:"bond,omitempty"` // the LACP bond that it is a member of
}

// Hardware describes a server, apart from its disks.
type Hardware struct {
	// ID tells this computer from a clone and from a replacement. It does not depend on the disks' content.
	ID     string `json:"id"`
	CPUs   int    `json:"cpus"`
	Memory uint64 `json:"memory"` // in bytes
	NICs   []NIC  `json:"nics,omitempty"`
	UEFI   bool   `json:"uefi,omitempty"`
	// SecureBoot says that the firmware and the shim verify what they start.
	SecureBoot bool `json:"secure_boot,omitempty"`
	// Revocations is the firmware's SbatLevel under Secure Boot. See package bootloader.
	Revocations string `json:"revocations,omitempty"`
	// BootEntry is the EFI_LOAD_OPTION with which the server was started.
	BootEntry []byte `json:"boot_entry,omitempty"`
	// BootDevice is the kernel's name of the disk that the firmware starts from.
	BootDevice string `json:"boot_device,omitempty"`
	// ReportsBoot says that the unit is enabled with which a copy reports on its boot.
	ReportsBoot bool `json:"reports_boot,omitempty"`
}

// Description is what the secondary site keeps of a server. A rescue system needs nothing else.
type Description struct {
	Group    redoubt.GroupID `json:"group"`
	Hardware Hardware        `json:"hardware"`
	Disks    []Disk          `json:"disks"` // those that are protected
	// Addresses is what address rules can change in the server's copy, and what they cannot.
	Addresses readdress.Facts `json:"addresses,omitzero"`
	// Restored says that a rescue system has sent the description, so Disks are those that it writes to.
	Restored bool `json:"restored,omitempty"`
	// Proven is the position whose content the disks had when a rescue system released them: the fork
	// of the failback's epoch. It is zero unless the failback is complete and had a valid proof.
	Proven redoubt.Position `json:"proven,omitzero"`
}
