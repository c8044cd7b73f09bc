package libvirt

import (
	"context"
	"errors"

	golibvirt "github.com/digitalocean/go-libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/redoubt-dr/redoubt"
)

// Offer is what a host has for a new domain.
type Offer struct {
	Versions     Versions
	Guests       []libvirtxml.CapsGuest
	Networks     []string // that are active
	Memory, Free int64    // bytes: all, and what no running domain has
}

// Offer returns what the host has.
func (c *Conn) Offer(ctx context.Context) (o Offer, err error) {
	err = c.call(ctx, "get the capabilities of", "libvirt", func(l *golibvirt.Libvirt) error {
		var caps libvirtxml.Caps
		text, err := l.ConnectGetCapabilities()
		if err != nil {
			return err
		}
		_, kib, _, _, _, _, _, _, err := l.NodeGetInfo()
		if err = errors.Join(err, caps.Unmarshal(text)); err != nil {
			return err
		}
		o = Offer{Guests: caps.Guests, Memory: int64(kib) << 10, Free: int64(kib) << 10}
		if o.Versions, err = versions(l); err != nil {
			return err
		}
		networks, _, _ := l.ConnectListAllNetworks(1, golibvirt.ConnectListNetworksActive) // it may have no driver for them
		for _, n := range networks {
			o.Networks = append(o.Networks, n.Name)
		}
		running, _, err := l.ConnectListAllDomains(1, golibvirt.ConnectListDomainsActive)
		for _, d := range running {
			kib, _ := l.DomainGetMaxMemory(d) // it may be gone
			o.Free -= int64(kib) << 10
		}
		return err
	})
	return o, err
}

// Capabilities returns what a domain of that type can have.
func (c *Conn) Capabilities(ctx context.Context, emulator, arch, machine, typ string) (*libvirtxml.DomainCaps, error) {
	caps := &libvirtxml.DomainCaps{VCPU: &libvirtxml.DomainCapsVCPU{}, CPU: &libvirtxml.DomainCapsCPU{}, Devices: &libvirtxml.DomainCapsDevices{},
		OS: &libvirtxml.DomainCapsOS{}}
	return caps, c.call(ctx, "get the capabilities of", emulator, func(l *golibvirt.Libvirt) error {
		text, err := l.ConnectGetDomainCapabilities([]string{emulator}, []string{arch}, []string{machine}, []string{typ}, 0)
		if err != nil {
			return err
		}
		return caps.Unmarshal(text)
	})
}

// StartNetwork starts a transient network, unless there is one of its name.
func (c *Conn) StartNetwork(ctx context.Context, n *libvirtxml.Network) error {
	return c.call(ctx, "start network", n.Name, func(l *golibvirt.Libvirt) error {
		if _, err := l.NetworkLookupByName(n.Name); !hasCode(err, golibvirt.ErrNoNetwork) {
			return err
		}
		text, err := n.Marshal()
		if err == nil {
			_, err = l.NetworkCreateXML(text)
		}
		return err
	})
}

// EndNetwork ends a transient network. One that is gone is no error.
func (c *Conn) EndNetwork(ctx context.Context, name string) error {
	err := c.call(ctx, "stop network", name, func(l *golibvirt.Libvirt) error {
		n, err := l.NetworkLookupByName(name)
		if err != nil {
			return err
		}
		return l.NetworkDestroy(n)
	})
	if errors.Is(err, redoubt.ErrNotFound) {
		return nil
	}
	return err
}
