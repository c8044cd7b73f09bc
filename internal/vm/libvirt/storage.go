package libvirt

import (
	"cmp"
	"encoding/json"
	"slices"

	"libvirt.org/go/libvirtxml"
)

// Address identifies a disk's source, in a form fit for messages. It is empty for a source that
// QEMU cannot copy.
func Address(s *libvirtxml.DomainDiskSource) string {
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

// Layers returns a disk's source, followed by the backing images that libvirt knows.
func Layers(k libvirtxml.DomainDisk) []*libvirtxml.DomainDiskSource {
	out := []*libvirtxml.DomainDiskSource{k.Source}
	for b := k.BackingStore; b != nil; b = b.BackingStore {
		out = append(out, b.Source)
	}
	return out
}

// HasLayer reports whether one of a disk's Layers has this Address.
func HasLayer(k libvirtxml.DomainDisk, address string) bool {
	return slices.ContainsFunc(Layers(k), func(s *libvirtxml.DomainDiskSource) bool { return Address(s) == address })
}

// Writable reports whether k is a hard disk that the guest can change.
func Writable(k libvirtxml.DomainDisk) bool {
	return k.ReadOnly == nil && k.Device != "cdrom" && k.Device != "floppy"
}

// Format returns the format of a disk. libvirt opens a volume without a driver type as raw.
func Format(k libvirtxml.DomainDisk) string {
	return cmp.Or(cmp.Or(k.Driver, &libvirtxml.DomainDiskDriver{}).Type, "raw")
}

// DiskAt returns the disk at a target, or an empty one if there is none.
func DiskAt(d *libvirtxml.Domain, target string) libvirtxml.DomainDisk {
	for _, k := range d.Devices.Disks {
		if k.Target.Dev == target {
			return k
		}
	}
	return libvirtxml.DomainDisk{}
}

// Disks returns the disks that a domain has now, followed by those of its next start.
func (d *Domain) Disks() []libvirtxml.DomainDisk {
	return slices.Concat(d.Live.Devices.Disks, d.Config.Devices.Disks)
}

// UsesExport reports whether k is an export that is served at socket, or an overlay on one.
func UsesExport(k libvirtxml.DomainDisk, socket string) bool {
	return IsExport(k.Source, socket) || IsOverlay(k, socket)
}

// IsOverlay reports whether k is an overlay on an export that is served at socket.
func IsOverlay(k libvirtxml.DomainDisk, socket string) bool {
	return slices.ContainsFunc(Layers(k)[1:], func(s *libvirtxml.DomainDiskSource) bool { return IsExport(s, socket) })
}

// identity is Address, extended to sources that are passed through to the guest.
func identity(s *libvirtxml.DomainDiskSource) string {
	if at := Address(s); at != "" || s == nil {
		return at
	}
	text, _ := json.Marshal([]any{s.Dir, s.NVME, s.VHostUser, s.VHostVDPA}) // plain structs always encode
	return string(text)
}

// Exclusions are the disks of a domain that stay unprotected on purpose. libvirt gives a free
// target to the next disk that is attached, so each exclusion is tied to the disk's source too.
type Exclusions struct {
	Targets []string            `json:"excluded,omitempty"`
	Sources map[string][]string `json:"excluded_sources,omitempty"` // by target
}

// Exclude returns the exclusions of the disks that d has at these targets, now or in its definition.
func Exclude(d *Domain, targets []string) Exclusions {
	e := Exclusions{Sources: map[string][]string{}}
	for _, k := range d.Disks() {
		target, source := k.Target.Dev, identity(k.Source)
		if !slices.Contains(targets, target) || slices.Contains(e.Sources[target], source) {
			continue
		}
		if e.Sources[target] == nil {
			e.Targets = append(e.Targets, target)
		}
		e.Sources[target] = append(e.Sources[target], source)
	}
	return e
}

// Untied reports whether the exclusions were stored by a version that recorded only targets.
func (e Exclusions) Untied() bool { return len(e.Targets) > 0 && len(e.Sources) == 0 }

// HasImage reports whether k's image is excluded, under whatever target.
func (e Exclusions) HasImage(k libvirtxml.DomainDisk) bool {
	return slices.ContainsFunc(e.Targets, func(target string) bool { return slices.Contains(e.Sources[target], identity(k.Source)) })
}

// ForgetImage ends the exclusion of k's image.
func (e Exclusions) ForgetImage(k libvirtxml.DomainDisk) {
	for target, sources := range e.Sources {
		e.Sources[target] = slices.DeleteFunc(sources, func(s string) bool { return s == identity(k.Source) })
	}
}

// Covers reports whether k is an excluded disk, or an overlay on one.
func (e Exclusions) Covers(k libvirtxml.DomainDisk) bool {
	if k.Target == nil || !slices.Contains(e.Targets, k.Target.Dev) {
		return false
	}
	return e.Untied() || slices.ContainsFunc(Layers(k), func(s *libvirtxml.DomainDiskSource) bool {
		return slices.Contains(e.Sources[k.Target.Dev], identity(s))
	})
}

// Current returns the excluded targets at which d has no other disk than the excluded one.
func (e Exclusions) Current(d *Domain) []string {
	return slices.DeleteFunc(slices.Clone(e.Targets), func(target string) bool {
		return slices.ContainsFunc(d.Disks(), func(k libvirtxml.DomainDisk) bool { return k.Target.Dev == target && !e.Covers(k) })
	})
}
