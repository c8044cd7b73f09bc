package libvirt

import (
	"fmt"
	"slices"

	"libvirt.org/go/libvirtxml"
)

// CheckProtectable returns why a writable disk cannot be protected, or nil.
func CheckProtectable(k libvirtxml.DomainDisk) error {
	switch target := k.Target.Dev; {
	case k.Shareable != nil:
		return fmt.Errorf("disk %s is shared with other VMs", target)
	case k.Transient != nil:
		return fmt.Errorf("disk %s is transient", target)
	case k.Device == "lun", Address(k.Source) == "":
		return fmt.Errorf("disk %s is passed through to the guest", target)
	case Encrypted(k):
		return fmt.Errorf("QEMU encrypts disk %s, and its copy would be unencrypted", target)
	}
	return nil
}

// Encrypted reports whether QEMU encrypts any layer of a disk.
func Encrypted(k libvirtxml.DomainDisk) bool {
	return k.Encryption != nil || slices.ContainsFunc(Layers(k), func(s *libvirtxml.DomainDiskSource) bool { return s != nil && s.Encryption != nil })
}
