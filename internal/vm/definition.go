// Package vm is what makes a group of disks a virtual machine: its definition, which lies on
// one more disk of the group. So each recovery point has the definition of its time, and
// history, retention and failback carry it as they carry any disk.
package vm

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/vm/readdress"
)

const (
	// DefinitionDisk names the disk with the definition. A group that has it is a machine.
	DefinitionDisk = "redoubt-machine"
	// DefinitionSize is the size of that disk in bytes. Nearly all of it stays a hole.
	DefinitionSize = 2 * slotSize
)

// A Kind says what sort of machine a definition describes, and so what can start it.
type Kind string

// Libvirt is the kind of a libvirt domain. It is stored as no kind at all, as it was before
// definitions had one.
const Libvirt Kind = ""

// Proxmox is the kind of a VM of Proxmox VE.
const Proxmox Kind = "proxmox"

// ProxmoxTPM is the key in State.TPM of a Proxmox VM's TPM volume, without its trailing zeros.
const ProxmoxTPM = "tpmstate0"

// Choose returns the text for the kind's hypervisor.
func (k Kind) Choose(forLibvirt, forProxmox string) string {
	if k == Proxmox {
		return forProxmox
	}
	return forLibvirt
}

// Check returns an error that wraps redoubt.ErrVersion unless this version knows the kind.
func (k Kind) Check() error {
	if k != Libvirt && k != Proxmox {
		return fmt.Errorf("the machine is of the kind %.64q, which only a newer version of Redoubt can start or restore: %w", k, redoubt.ErrVersion)
	}
	return nil
}

// Definition is all but the disks that a machine needs to start. It may come from a host
// that an intruder has: only its form has been checked.
type Definition struct {
	Kind  Kind   `json:"kind,omitempty"`
	Name  string `json:"name"`  // of the domain at home
	XML   string `json:"xml"`   // the persistent domain XML at home, without passwords
	Disks []Disk `json:"disks"` // those that are protected

	// Config is the configuration of a Proxmox VM, which has no XML.
	Config string `json:"config,omitempty"`

	// StayOff is the word of the other site, at a failback, that home shall not start the machine.
	StayOff bool `json:"stay_off,omitempty"`

	// Of a direct boot; empty otherwise.
	Kernel, Initrd, DTB []byte `json:"-"`

	Media    []Medium  `json:"media,omitzero"`
	Observed *Observed `json:"observed,omitempty"` // nil if an older version wrote the definition

	State `json:"-"`
}

// Text returns the configuration in the form that the machine's hypervisor uses.
func (d *Definition) Text() string { return cmp.Or(d.Config, d.XML) }

// Observed is what home knows about a machine that its persistent XML does not say.
type Observed struct {
	Firmware Firmware `json:"firmware,omitzero"` // with which it last ran
	Agent    bool     `json:"agent,omitempty"`   // the guest agent was seen running
	Missing  []string `json:"missing,omitzero"`  // why firmware variables or TPM state could not be copied

	// Differences says how the running machine differs from this definition.
	Differences []string `json:"differences,omitzero"`
	// CaptureLimits says what snapshot capture cannot prevent with the host's libvirt and QEMU.
	CaptureLimits []string `json:"capture_limits,omitzero"`

	// ReportsBoot says that the machine is a server whose copy sends BootReports.
	ReportsBoot bool `json:"reports_boot,omitempty"`
	// Bonds names a server's LACP bonds, by the MAC addresses of their members.
	Bonds map[string]string `json:"bonds,omitempty"`

	// Addresses is what address rules can change in the machine, and what they cannot.
	Addresses readdress.Facts `json:"addresses,omitzero"`
}

// Firmware names the files of a UEFI firmware at home.
type Firmware struct {
	Loader   string `json:"loader,omitempty"`
	Template string `json:"template,omitempty"` // of the variables
	Secure   bool   `json:"secure,omitempty"`   // it implements Secure Boot
}

// Disk says which disk of the group is which disk of the machine.
type Disk struct {
	Name   string `json:"name"`   // in the group
	Target string `json:"target"` // in the domain, such as vda
}

// State is what a running machine changes beside its disks.
type State struct {
	NVRAM []byte            // UEFI firmware variables; empty: none, or those of the template
	TPM   map[string][]byte // files of swtpm, by their path in the domain's folder
}

// Equal reports whether both have the same content.
func (s State) Equal(o State) bool {
	return bytes.Equal(s.NVRAM, o.NVRAM) && maps.EqualFunc(s.TPM, o.TPM, bytes.Equal)
}

// file is a part of a definition that is stored as it is.
type file struct {
	Name string `json:"name"`
	Size int    `json:"size"`
	data []byte
}

// files returns those that are not empty. What seldom changes comes first, and keeps its place.
func (d *Definition) files() (out []file) {
	add := func(name string, data []byte) {
		if len(data) > 0 {
			out = append(out, file{name, len(data), data})
		}
	}
	add("kernel", d.Kernel)
	add("initrd", d.Initrd)
	add("dtb", d.DTB)
	add("nvram", d.NVRAM)
	for _, name := range slices.Sorted(maps.Keys(d.TPM)) {
		add(name, d.TPM[name])
	}
	return out
}

// setFile is the reverse of files. It reports whether a definition can have such a file.
func (d *Definition) setFile(name string, data []byte) bool {
	switch name {
	case "kernel":
		d.Kernel = data
	case "initrd":
		d.Initrd = data
	case "dtb":
		d.DTB = data
	case "nvram":
		d.NVRAM = data
	case tpm2File, tpm12File, ProxmoxTPM:
		if d.TPM == nil {
			d.TPM = map[string][]byte{}
		}
		d.TPM[name] = data
	default:
		return false
	}
	return true
}

// Dump writes the definition as text.
func (d *Definition) Dump(w io.Writer) error {
	text := fmt.Appendf(nil, "machine %q\n", d.Name)
	for _, disk := range d.Disks {
		text = fmt.Appendf(text, "disk %q is %q\n", disk.Name, disk.Target)
	}
	for _, f := range d.files() {
		text = fmt.Appendf(text, "%s: %d bytes\n", f.Name, f.Size)
	}
	for _, m := range d.Media {
		if m.Size > 0 {
			text = fmt.Appendf(text, "CD or other medium in drive %q: %d bytes\n", m.Target, m.Size)
		} else {
			text = fmt.Appendf(text, "CD or other medium in drive %q is not copied: %q\n", m.Target, m.Problem)
		}
	}
	_, err := w.Write(append(text, d.Text()...))
	return err
}
