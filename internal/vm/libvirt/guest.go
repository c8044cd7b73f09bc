package libvirt

import (
	"context"

	golibvirt "github.com/digitalocean/go-libvirt"
)

// Addresses returns a guest's IP addresses, from each of DHCP, ARP and its agent that knows any.
func (c *Conn) Addresses(ctx context.Context, name string) (out []string, err error) {
	err = c.onDomain(ctx, "get the IP addresses of VM", name, func(l *golibvirt.Libvirt, d golibvirt.Domain) error {
		for _, source := range []golibvirt.DomainInterfaceAddressesSource{
			golibvirt.DomainInterfaceAddressesSrcLease, golibvirt.DomainInterfaceAddressesSrcArp, golibvirt.DomainInterfaceAddressesSrcAgent,
		} {
			interfaces, _ := l.DomainInterfaceAddresses(d, uint32(source), 0)
			for _, i := range interfaces {
				for _, a := range i.Addrs {
					out = append(out, a.Addr)
				}
			}
		}
		return nil
	})
	return out, err
}

// Written returns how many bytes a guest has written to its disks since its start.
func (c *Conn) Written(ctx context.Context, name string) (n int64, err error) {
	err = c.onDomain(ctx, "get the disk statistics of VM", name, func(l *golibvirt.Libvirt, d golibvirt.Domain) error {
		disks, err := (&Session{c, l, d}).Disks()
		for _, disk := range disks {
			_, _, _, written, _, _ := l.DomainBlockStats(d, disk.Target.Dev) // an empty drive has none
			n += max(0, written)
		}
		return err
	})
	return n, err
}

// Undefine deletes a domain that is off, with its firmware variables, TPM and saved memory.
func (c *Conn) Undefine(ctx context.Context, name string) error {
	return c.onDomain(ctx, "undefine VM", name, func(l *golibvirt.Libvirt, d golibvirt.Domain) error {
		return l.DomainUndefineFlags(d, golibvirt.DomainUndefineNvram|golibvirt.DomainUndefineManagedSave|golibvirt.DomainUndefineSnapshotsMetadata)
	})
}
