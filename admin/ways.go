package admin

import (
	"context"
	"net"

	"github.com/redoubt-dr/redoubt/internal/netmux"
)

// UseWays has a client of https connect by the first of these ways that works. It comes before
// the first call. Without any it changes nothing.
func (c *Client) UseWays(ways netmux.Ways) {
	if len(ways) > 0 {
		c.tr.DialTLSContext = func(ctx context.Context, _, addr string) (net.Conn, error) {
			return ways.DialTLS(ctx, addr, c.tr.TLSClientConfig)
		}
	}
}
