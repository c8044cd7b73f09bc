package config

import (
	"errors"
	"fmt"
	"net/netip"
	"strings"

	"github.com/redoubt-dr/redoubt"
)

// Network is the network configuration of a rescue system. The zero value selects DHCP.
type Network struct {
	Address      netip.Prefix
	Gateway, DNS netip.Addr
}

// ParseNetwork reads "dhcp", or "ADDRESS/PREFIX [GATEWAY [DNS]]" with spaces or commas.
func ParseNetwork(text string) (n Network, _ error) {
	if strings.EqualFold(text, "dhcp") {
		return n, nil
	}
	f := append(strings.Fields(strings.ReplaceAll(text, ",", " ")), "", "", "", "")
	err := errors.Join(n.Address.UnmarshalText([]byte(f[0])), n.Gateway.UnmarshalText([]byte(f[1])), n.DNS.UnmarshalText([]byte(f[2])))
	if err != nil || f[3] != "" {
		return Network{}, &redoubt.Error{Op: "set up the network", Err: redoubt.NewRemoteError(fmt.Sprintf("%q is not a network configuration", text), redoubt.ErrInvalid),
			Hint: "give dhcp, or an address with its prefix length and optionally a gateway and a name server, such as 192.0.2.9/24,192.0.2.1"}
	}
	return n, nil
}

// String returns the address, or "dhcp".
func (n Network) String() string {
	if !n.Address.IsValid() {
		return "dhcp"
	}
	return n.Address.String()
}
