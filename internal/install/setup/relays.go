package setup

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/netmux"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/site/config"
)

// Relays is the value of the flag --relay. Each element is NAME@HOST:PORT.
type Relays []string

// Set implements pflag.Value. It also accepts the form used in source.targets.
func (r *Relays) Set(s string) error {
	name, addr := netmux.Split(strings.TrimPrefix(s, netmux.RelayPrefix))
	if !strings.Contains(addr, ":") || strings.HasSuffix(addr, "]") {
		addr += ":" + config.DefaultPort
	}
	host, port, _ := net.SplitHostPort(addr)
	if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 || host == "" || redoubt.ValidName("relay", name) != nil {
		return errors.New("expected NAME@HOST[:PORT], where NAME is the relay's name in redoubt host list")
	}
	*r = append(*r, netmux.At(name, addr))
	return nil
}

// String implements pflag.Value.
func (r *Relays) String() string { return strings.Join(*r, ",") }

// Type implements pflag.Value.
func (*Relays) Type() string { return "NAME@HOST[:PORT]" }

// Or returns the addresses from which to request a certificate: the relays, or else the nodes.
func (r *Relays) Or(nodes []string) []string {
	if len(*r) == 0 {
		return nodes
	}
	return *r
}

// checkNames fails if a relay's certificate has a different name. It skips unreachable relays.
func (r *Relays) checkNames(ctx context.Context, cred *pki.Credentials) error {
	for _, relay := range *r {
		name, addr := netmux.Split(relay)
		c, err := netmux.DialRelay(ctx, addr, netmux.ProtoSplice, cred)
		if err != nil {
			continue
		}
		actual := c.(*netmux.Conn).Identity()
		c.Close()
		if actual.Name != name {
			return &redoubt.Error{Op: "use relay", Object: relay, Err: fmt.Errorf("the relay at this address is %s: %w", actual, redoubt.ErrInvalid),
				Hint: "run this command again with the same token and --relay " + netmux.At(actual.Name, addr)}
		}
	}
	return nil
}

// useConfiguredRelays makes a host request its certificate through the entries of source.targets.
func (m *Member) useConfiguredRelays(targets []string) error {
	relays, nodes := netmux.SplitRelays(targets)
	for _, relay := range m.Relays {
		if !slices.Contains(relays, relay) {
			return m.UsageError("add "+netmux.RelayPrefix+relay+" to source.targets in that file, or omit --relay", "%s does not list the relay %s", m.ConfigPath, relay)
		}
	}
	if len(nodes) > 0 {
		relays = append(relays, m.nodes...)
	}
	m.registrars = m.Relays.Or(relays)
	return nil
}
