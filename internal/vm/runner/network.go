package runner

import (
	"context"
	"crypto/sha256"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"

	"libvirt.org/go/libvirtxml"
)

func bridgeOf(network string) string { return fmt.Sprintf("rdbt%.5x", sha256.Sum256([]byte(network))) }

// isolated returns the network of a test: it forwards nothing, not DNS either. The upper
// half of its subnet is given out by DHCP.
func isolated(name, subnet string) *libvirtxml.Network {
	n := &libvirtxml.Network{Name: name, Bridge: &libvirtxml.NetworkBridge{Name: bridgeOf(name), STP: "off"}, DNS: &libvirtxml.NetworkDNS{Enable: "no"}}
	p, err := netip.ParsePrefix(subnet)
	if err != nil {
		return n
	}
	size, base := 1<<(32-p.Bits()), p.Masked().Addr().As4()
	at := func(i int) string {
		return netip.AddrFrom4([4]byte{base[0], base[1], base[2] | byte(i>>8), base[3] | byte(i)}).String()
	}
	n.IPs = []libvirtxml.NetworkIP{{Address: p.Addr().String(), Prefix: uint(p.Bits()),
		DHCP: &libvirtxml.NetworkDHCP{Ranges: []libvirtxml.NetworkDHCPRange{{Start: at(size / 2), End: at(size - 2)}}}}}
	return n
}

// joinNetwork starts the network of a test unless it is there.
func (m *machine) joinNetwork(ctx context.Context) error {
	m.r.networks.Lock()
	defer m.r.networks.Unlock()
	return m.r.backend.startNetwork(ctx, m.network, m.Mapping["test.subnet"])
}

func (l libvirtBackend) startNetwork(ctx context.Context, name, subnet string) (err error) {
	if subnet != "" {
		return l.conn.StartNetwork(ctx, isolated(name, subnet))
	}
	for range 4 { // libvirt refuses one that is in use; these are reserved for benchmarks
		if err = l.conn.StartNetwork(ctx, isolated(name, fmt.Sprintf("198.%d.%d.1/24", 18+rand.N(2), rand.N(256)))); err == nil {
			break
		}
	}
	return err
}

func (l libvirtBackend) endNetwork(ctx context.Context, name string) error {
	return l.conn.EndNetwork(ctx, name)
}

// leaveNetwork ends it behind its last machine.
func (m *machine) leaveNetwork(ctx context.Context) error {
	m.r.networks.Lock()
	defer m.r.networks.Unlock()
	m.left = true
	if m.network == "" || slices.ContainsFunc(m.r.all(), func(other *machine) bool { return other.network == m.network && !other.left }) {
		return nil
	}
	return m.r.backend.endNetwork(ctx, m.network)
}
