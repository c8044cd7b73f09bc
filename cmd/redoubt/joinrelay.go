package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/netmux"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/config"
)

// relayFlag is --relay: each as NAME@HOST:PORT.
type relayFlag []string

func (r *relayFlag) define(c *cobra.Command) {
	c.Flags().Var(r, "relay", "reach the secondary site through this relay; may be repeated")
}

// Set implements pflag.Value. It also takes a relay as source.targets has it.
func (r *relayFlag) Set(s string) error {
	name, addr := netmux.Split(strings.TrimPrefix(s, netmux.RelayPrefix))
	if !strings.Contains(addr, ":") || strings.HasSuffix(addr, "]") {
		addr += ":" + config.DefaultPort
	}
	host, port, _ := net.SplitHostPort(addr)
	if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 || host == "" || redoubt.ValidName("relay", name) != nil {
		return errors.New("want NAME@HOST[:PORT], with the name that the relay has at the site")
	}
	*r = append(*r, netmux.At(name, addr))
	return nil
}

// String implements pflag.Value.
func (r *relayFlag) String() string { return strings.Join(*r, ",") }

// Type implements pflag.Value.
func (*relayFlag) Type() string { return "NAME@HOST[:PORT]" }

// or returns where to ask for a certificate: at the relays, if there are any.
func (r *relayFlag) or(nodes []string) []string {
	if len(*r) == 0 {
		return nodes
	}
	return *r
}

// checkNames refuses a relay that has another name; that takes a certificate. One that is away passes.
func (r *relayFlag) checkNames(ctx context.Context, cred *pki.Credentials) error {
	for _, relay := range *r {
		name, addr := netmux.Split(relay)
		c, err := netmux.DialRelay(ctx, addr, netmux.ProtoSplice, cred)
		if err != nil {
			continue
		}
		is := c.(*netmux.Conn).Identity()
		c.Close()
		if is.Name != name {
			return &redoubt.Error{Op: "use relay", Object: relay, Err: fmt.Errorf("%s answers there: %w", is, redoubt.ErrInvalid),
				Hint: "run this again, with the same token and --relay " + netmux.At(is.Name, addr)}
		}
	}
	return nil
}

// adoptRelays has a source ask for its certificate by the ways that its configuration names.
func (m *machine) adoptRelays(c *cobra.Command, targets []string) error {
	relays, nodes := netmux.SplitRelays(targets)
	for _, relay := range m.relays {
		if !slices.Contains(relays, relay) {
			return usage(c, "add "+netmux.RelayPrefix+relay+" to source.targets there, or leave the flag out", "%s does not name the relay %s", m.config, relay)
		}
	}
	if len(nodes) > 0 {
		relays = append(relays, m.nodes...)
	}
	m.registrars = m.relays.or(relays)
	return nil
}
