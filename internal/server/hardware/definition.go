package hardware

import (
	"cmp"
	"fmt"
	"regexp"
	"runtime"
	"slices"
	"strings"

	"github.com/google/uuid"
	"libvirt.org/go/libvirtxml"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/server"
	"github.com/redoubt-dr/redoubt/internal/vm"
)

// baseDomain is what the copies of all servers have in common.
const baseDomain = `<domain type="kvm">
  <sysinfo type="smbios"><system><entry name="family">` + vm.ServerCopyFamily + `</entry></system></sysinfo>
  <os><type arch="x86_64" machine="q35">hvm</type><smbios mode="sysinfo"/></os>
  <features><acpi/><apic/></features>
  <cpu mode="host-model"/>
  <clock offset="utc"/>
  <devices>
    <serial type="pty"><target port="0"/></serial>
    <channel type="unix"><target type="virtio" name="org.qemu.guest_agent.0"/></channel>
    <graphics type="vnc"><listen type="socket"/></graphics>
    <video><model type="vga"/></video>
    <memballoon model="none"/>
    <rng model="virtio"><backend model="random">/dev/urandom</backend></rng>
  </devices>
</domain>`

const (
	maxCPUs   = 240 // every KVM allows as many without an IOMMU
	maxSerial = 20  // the limit of virtio
)

var notInSerial = regexp.MustCompile(`[^A-Za-z0-9_.+-]`) // libvirt refuses or escapes these characters

// Definition returns the VM that replaces a server of this program's architecture at a runner.
// Its XML does not depend on the server's IP addresses, or on the kernel's present names of its disks.
func Definition(d server.Description) (*vm.Definition, error) {
	h := d.Hardware
	if len(d.Disks) == 0 || h.CPUs < 1 || h.Memory == 0 {
		return nil, &redoubt.Error{Op: "define the copy of server", Object: string(d.Group), Err: fmt.Errorf("its description lacks disks, processors or memory: %w", redoubt.ErrInvalid),
			Hint: "run redoubt server protect on the server"}
	}
	var dom libvirtxml.Domain
	err := dom.Unmarshal(baseDomain)
	if err != nil {
		return nil, err
	}
	dom.Name = string(d.Group)
	dom.UUID = uuid.NewSHA1(uuid.NameSpaceURL, []byte("redoubt:server:"+dom.Name)).String()
	dom.VCPU = &libvirtxml.DomainVCPU{Value: uint(min(h.CPUs, maxCPUs))}
	dom.Memory = &libvirtxml.DomainMemory{Value: uint(roundMemory(h.Memory) >> 10), Unit: "KiB"}
	if runtime.GOARCH == "arm64" {
		dom.OS.Type.Arch, dom.OS.Type.Machine, dom.CPU.Mode = "aarch64", "virt", "maximum"
		dom.Features.APIC, dom.Devices.Videos[0].Model.Type = nil, "virtio"
	}
	if h.UEFI {
		// Secure Boot stays off, because the keys that the server's owner has enrolled are not copied.
		dom.OS.Firmware = "efi"
		dom.OS.FirmwareInfo = &libvirtxml.DomainOSFirmwareInfo{Features: []libvirtxml.DomainOSFirmwareFeature{{Name: "secure-boot", Enabled: "no"}}}
	}
	def := &vm.Definition{Name: dom.Name, Observed: &vm.Observed{ReportsBoot: h.ReportsBoot, Bonds: map[string]string{}, Addresses: d.Addresses}}
	for i, disk := range bootOrder(d) {
		def.Disks = append(def.Disks, vm.Disk{Name: disk.Name, Target: target(i)})
		dom.Devices.Disks = append(dom.Devices.Disks, domainDisk(disk, i))
	}
	for _, nic := range h.NICs {
		if nic.Bond != "" {
			def.Observed.Bonds[nic.MAC] = nic.Bond
		}
		dom.Devices.Interfaces = append(dom.Devices.Interfaces, libvirtxml.DomainInterface{
			MAC:    &libvirtxml.DomainInterfaceMAC{Address: nic.MAC},
			Source: &libvirtxml.DomainInterfaceSource{Network: &libvirtxml.DomainInterfaceSourceNetwork{Network: nic.Name}},
			Model:  &libvirtxml.DomainInterfaceModel{Type: "virtio"},
			ROM:    &libvirtxml.DomainROM{Enabled: "no"},
		})
	}
	def.XML, err = dom.Marshal()
	return def, err
}

// bootOrder returns the boot disk, and then the others by name.
func bootOrder(d server.Description) []server.Disk {
	key := func(disk server.Disk) string {
		if disk.Device == d.Hardware.BootDevice {
			return ""
		}
		return disk.Name
	}
	return slices.SortedStableFunc(slices.Values(d.Disks), func(a, b server.Disk) int { return strings.Compare(key(a), key(b)) })
}

// target returns vda to vdz, then vdaa and so on.
func target(i int) string {
	if i < 0 {
		return "vd"
	}
	return target(i/26-1) + string(rune('a'+i%26))
}

func domainDisk(d server.Disk, i int) libvirtxml.DomainDisk {
	sector := cmp.Or(d.Sector, redoubt.SectorSize)
	return libvirtxml.DomainDisk{
		Device:  "disk",
		Driver:  &libvirtxml.DomainDiskDriver{Name: "qemu", Type: "raw", Discard: "unmap"},
		Source:  &libvirtxml.DomainDiskSource{Block: &libvirtxml.DomainDiskSourceBlock{Dev: "/dev/" + d.Name}},
		Target:  &libvirtxml.DomainDiskTarget{Dev: target(i), Bus: "virtio"},
		BlockIO: &libvirtxml.DomainDiskBlockIO{LogicalBlockSize: uint(sector), PhysicalBlockSize: uint(max(sector, d.PhysicalSector))},
		Serial:  redoubt.Clip(notInSerial.ReplaceAllString(d.Serial, "_"), maxSerial),
		// The firmware shows a boot loader only the disks in this order, and /boot may span several.
		Boot: &libvirtxml.DomainDeviceBoot{Order: uint(i + 1)},
	}
}
