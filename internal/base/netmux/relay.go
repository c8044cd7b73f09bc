package netmux

import (
	"context"
	"net"
	"strings"

	"github.com/redoubt-dr/redoubt/internal/base/pki"
)

// The protocols of package tunnel.
const (
	ProtoSplice   = "redoubt-splice/1"   // from a host to a relay
	ProtoCallback = "redoubt-callback/1" // from a relay to a node
)

// RelayPrefix marks a relay in a list of nodes: relay/NAME@HOST:PORT.
const RelayPrefix = "relay/"

// SplitRelays takes such a list apart, and keeps the order. Relays come as NAME@HOST:PORT.
func SplitRelays(list []string) (relays, nodes []string) {
	for _, addr := range list {
		if relay, ok := strings.CutPrefix(addr, RelayPrefix); ok {
			relays = append(relays, relay)
		} else {
			nodes = append(nodes, addr)
		}
	}
	return relays, nodes
}

// DialRelay is Dial for the relay at NAME@HOST:PORT. One that runs beside another role has
// the certificate of that role.
func DialRelay(ctx context.Context, relay, proto string, cred *pki.Credentials) (net.Conn, error) {
	return Way(Direct).DialRelay(ctx, relay, proto, cred)
}

// DialRelay is the function DialRelay by this way.
func (way Way) DialRelay(ctx context.Context, relay, proto string, cred *pki.Credentials) (net.Conn, error) {
	return way.Dial(ctx, relay, proto, cred, pki.DaemonRoles()...)
}
