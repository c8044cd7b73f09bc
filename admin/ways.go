package admin

import (
	"cmp"
	"context"
	"net"
	"time"

	"github.com/redoubt-dr/redoubt/internal/base/netmux"
)

// connectTimeout bounds the wait for a connection, below TLS.
const connectTimeout = 10 * time.Second

// UseDialer has the client open its connections with dial, which is given HOST:PORT or the
// path of the unix socket. It comes before the first call.
func (c *Client) UseDialer(dial func(ctx context.Context, addr string) (net.Conn, error)) {
	c.tr.DialContext = func(ctx context.Context, _, addr string) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(ctx, connectTimeout)
		defer cancel()
		return dial(ctx, cmp.Or(c.socket, addr))
	}
}

// UseWays has a client of https connect by the first of these ways that works. It comes before
// the first call. Without any it changes nothing.
func (c *Client) UseWays(ways netmux.Ways) {
	if len(ways) > 0 {
		c.tr.DialTLSContext = func(ctx context.Context, _, addr string) (net.Conn, error) {
			return ways.DialTLS(ctx, addr, c.tr.TLSClientConfig)
		}
	}
}
