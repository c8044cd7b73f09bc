package vmfailback

import (
	"net/netip"
	"slices"
	"strings"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/site/config"
	"github.com/redoubt-dr/redoubt/internal/vm/readdress"
)

// maxStatic limits the attempts before DHCP, each of which takes a minute for every network card.
const maxStatic = 2

// Networks returns what a rescue system should try. That is the operator's choice, or else those of the
// server's static addresses that its copy does not use, and then DHCP. known is the address at which
// the nodes last reached the server. It comes first, followed by the addresses that have a gateway.
func Networks(choice string, server readdress.Facts, inUse []netip.Addr, known netip.Addr) ([]config.Network, error) {
	if choice != "" {
		n, err := config.ParseNetwork(choice)
		if err == nil && slices.Contains(inUse, n.Address.Addr()) {
			err = &redoubt.Error{Op: "choose the rescue system's address", Err: redoubt.NewRemoteError("the server's copy uses "+n.Address.Addr().String(), redoubt.ErrInvalid),
				Hint: "choose an unused address of the VM's network"}
		}
		return []config.Network{n}, err
	}
	var list []config.Network
	for _, p := range server.Addresses {
		if slices.Contains(inUse, p.Addr()) {
			continue
		}
		n := config.Network{Address: p}
		if i := slices.IndexFunc(server.Gateways, func(g netip.Addr) bool { return p.Contains(g) || p.Addr().Is6() && g.Is6() && g.IsLinkLocalUnicast() }); i >= 0 {
			n.Gateway = server.Gateways[i]
		}
		if i := slices.IndexFunc(server.NameServers, func(s netip.Addr) bool { return s.Is4() == p.Addr().Is4() && !s.IsLoopback() }); i >= 0 {
			n.DNS = server.NameServers[i]
		}
		list = append(list, n)
	}
	rank := func(n config.Network) int {
		return slices.Index([]bool{n.Address.Addr() == known, n.Gateway.IsValid(), true}, true)
	}
	slices.SortStableFunc(list, func(a, b config.Network) int { return rank(a) - rank(b) })
	return append(list[:min(len(list), maxStatic)], config.Network{}), nil
}

// DescribeNetworks lists the result of Networks for people.
func DescribeNetworks(networks []config.Network) string {
	var names []string
	for _, n := range networks {
		names = append(names, n.String())
	}
	return strings.Join(names, ", or else ")
}
