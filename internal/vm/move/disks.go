package move

import (
	"path/filepath"
	"slices"
	"strings"

	"libvirt.org/go/libvirtxml"

	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
)

// writable reports whether k is a hard disk that the guest can change.
func writable(k libvirtxml.DomainDisk) bool {
	return k.ReadOnly == nil && k.Device != "cdrom" && k.Device != "floppy"
}

// attached returns the disk at a target, an empty one if there is none.
func attached(d *libvirtxml.Domain, target string) *libvirtxml.DomainDisk {
	for _, k := range d.Devices.Disks {
		if k.Target.Dev == target {
			return &k
		}
	}
	return &libvirtxml.DomainDisk{}
}

// address tells one source from another, also for people; "" if it cannot be copied.
func address(s *libvirtxml.DomainDiskSource) string {
	switch {
	case s == nil:
	case s.File != nil:
		return s.File.File
	case s.Block != nil:
		return s.Block.Dev
	case s.Volume != nil:
		return s.Volume.Pool + "/" + s.Volume.Volume
	case s.Network != nil:
		var host libvirtxml.DomainDiskSourceHost
		if len(s.Network.Hosts) > 0 {
			host = s.Network.Hosts[0]
		}
		if host.Socket != "" {
			return s.Network.Protocol + "+unix:///" + s.Network.Name + "?socket=" + host.Socket
		}
		return s.Network.Protocol + "://" + host.Name + "/" + s.Network.Name
	}
	return ""
}

// layers returns a disk's source, and those behind it that libvirt knows.
func layers(k libvirtxml.DomainDisk) []*libvirtxml.DomainDiskSource {
	out := []*libvirtxml.DomainDiskSource{k.Source}
	for b := k.BackingStore; b != nil; b = b.BackingStore {
		out = append(out, b.Source)
	}
	return out
}

// everyDisk returns the disks that a machine has now, and those of its next start.
func everyDisk(d *libvirt.Domain) []libvirtxml.DomainDisk {
	return slices.Concat(d.Live.Devices.Disks, d.Config.Devices.Disks)
}

func uses(d *libvirtxml.Domain, at string) bool {
	for _, k := range d.Devices.Disks {
		for _, s := range layers(k) {
			if address(s) == at {
				return true
			}
		}
	}
	return false
}

// servedBy names the group of this host whose disk s is, "" if it is none's.
func (h *Host) servedBy(s *libvirtxml.DomainDiskSource) string {
	if s == nil || s.Network == nil || len(s.Network.Hosts) != 1 {
		return ""
	}
	socket := s.Network.Hosts[0].Socket
	if !strings.HasPrefix(socket, h.runDir+"/") {
		return ""
	}
	return strings.TrimSuffix(filepath.Base(socket), ".sock")
}
