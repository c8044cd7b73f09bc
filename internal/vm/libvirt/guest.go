package libvirt

import (
	"context"
	"net/netip"

	golibvirt "github.com/digitalocean/go-libvirt"

	"github.com/redoubt-dr/redoubt/internal/vm"
	"github.com/redoubt-dr/redoubt/internal/vm/readdress"
)

// Kind returns the kind of libvirt's machines.
func (c *Conn) Kind() vm.Kind { return vm.Libvirt }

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

// GuestInterface is a network interface as the guest agent describes it.
type GuestInterface struct {
	Name, MAC string
	Addresses []netip.Prefix
}

// GuestInterfaces asks the guest agent for the guest's interfaces. It leaves out addresses that are not valid.
func (c *Conn) GuestInterfaces(ctx context.Context, name string) ([]GuestInterface, error) {
	return AskInterfaces(ctx, c, name)
}

// AskInterfaces is GuestInterfaces for any hypervisor.
func AskInterfaces(ctx context.Context, agent readdress.GuestAgent, name string) (out []GuestInterface, _ error) {
	var reply []struct {
		Name      string
		MAC       string `json:"hardware-address"`
		Addresses []struct {
			Address string `json:"ip-address"`
			Prefix  int
		} `json:"ip-addresses"`
	}
	if err := agent.Agent(ctx, name, "guest-network-get-interfaces", nil, &reply); err != nil {
		return nil, err
	}
	for _, i := range reply {
		found := GuestInterface{Name: i.Name, MAC: i.MAC}
		for _, a := range i.Addresses {
			ip, _ := netip.ParseAddr(a.Address) // the prefix is then invalid
			if p := netip.PrefixFrom(ip, a.Prefix); p.IsValid() {
				found.Addresses = append(found.Addresses, p)
			}
		}
		out = append(out, found)
	}
	return out, nil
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
