package runner

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/redoubt-dr/redoubt"
)

// fitBridge checks a bridge in sysfs against the cards that use it, because qm does so only when the VM starts.
func (b *qmBuilder) fitBridge(n need, sysfs string) {
	read := func(name string) string {
		text, _ := os.ReadFile(filepath.Join(sysfs, n.name, name)) // Open vSwitch has no folder "bridge"
		return strings.TrimSpace(string(text))
	}
	limit, err := strconv.Atoi(read("mtu"))
	if err != nil {
		b.lack("the runner has no bridge %s: choose another network for the VM with %s", n.name, mapCommand(n.key, "bridge:NAME"))
		return
	}
	for _, key := range b.cards() {
		card := b.config[key]
		if card["bridge"] != n.name {
			continue
		}
		if mtu, _ := strconv.Atoi(card["mtu"]); mtu > limit {
			b.leaveOut("%s: the MTU %d becomes %d, which is that of bridge %s", key, mtu, limit, n.name)
			delete(card, "mtu")
		}
		if card["trunks"] != "" && read("bridge/vlan_filtering") == "0" {
			b.lack("network card %s has VLAN trunks, and bridge %s is not VLAN aware: enable that, or choose another with %s", key, n.name, mapCommand(n.key, "bridge:NAME"))
		}
	}
}

// startNetwork makes a bridge without an uplink. It sets the bridge up again if it exists, because
// an earlier attempt may have been interrupted.
func (p *proxmoxBackend) startNetwork(ctx context.Context, name, subnet string) error {
	bridge := bridgeOf(name)
	var steps [][]string
	if !p.conn.HasInterface(ctx, bridge) {
		steps = append(steps, []string{"ip", "link", "add", bridge, "type", "bridge"})
	}
	// The host routes nothing from the bridge, and answers there only for the bridge's own address.
	v4 := "net.ipv4.conf." + bridge
	steps = append(steps, []string{"sysctl", "-q", "-e", "-w", v4 + ".forwarding=0", v4 + ".rp_filter=1", v4 + ".arp_ignore=1", "net.ipv6.conf." + bridge + ".disable_ipv6=1"})
	if prefix, err := netip.ParsePrefix(subnet); err == nil {
		if err := checkUnused(prefix, bridge); err != nil {
			return err
		}
		steps = append(steps, []string{"ip", "address", "replace", prefix.String(), "dev", bridge})
	}
	for _, step := range append(steps, []string{"ip", "link", "set", bridge, "up"}) {
		if _, err := p.conn.Run(ctx, step[0], step[1:]...); err != nil {
			return &redoubt.Error{Op: "set up the test's bridge", Object: bridge, Err: err}
		}
	}
	return nil
}

// checkUnused refuses a subnet whose route would take traffic from another interface than bridge.
func checkUnused(subnet netip.Prefix, bridge string) error {
	interfaces, err := net.Interfaces()
	for _, i := range interfaces {
		addresses, _ := i.Addrs() // the interface may be gone
		for _, a := range addresses {
			if used, err := netip.ParsePrefix(a.String()); err == nil && i.Name != bridge && used.Overlaps(subnet) {
				return &redoubt.Error{Op: "give the test's bridge the address", Object: subnet.String(), Err: fmt.Errorf("interface %s already uses that subnet: %w", i.Name, redoubt.ErrInvalid),
					Hint: "end the other test if there is one, or choose another subnet with " + mapCommand("test.subnet", "ADDRESS/PREFIX")}
			}
		}
	}
	return err
}

func (p *proxmoxBackend) endNetwork(ctx context.Context, name string) (err error) {
	if bridge := bridgeOf(name); p.conn.HasInterface(ctx, bridge) {
		_, err = p.conn.Run(ctx, "ip", "link", "delete", bridge)
	}
	return err
}
