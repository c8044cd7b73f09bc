package export

import (
	"context"
	"fmt"
	"net"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/netmux"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
)

type dialer func(ctx context.Context, addr string) (net.Conn, error)

// to returns a dialer that takes a connection to peer only: an address may come
// to another host, and any source has a certificate that fits.
func (dial dialer) to(peer pki.Identity) dialer {
	return func(ctx context.Context, addr string) (net.Conn, error) {
		c, err := dial(ctx, addr)
		if err != nil {
			return nil, err
		}
		is, ok := c.(interface{ Identity() pki.Identity })
		if ok && is.Identity() == peer {
			return c, nil
		}
		_ = c.Close()
		who := "an unidentified computer"
		if ok {
			who = is.Identity().String()
		}
		return nil, &redoubt.Error{Op: "connect to", Object: addr, Err: fmt.Errorf("the server at this address is %s, not %s: %w", who, peer, redoubt.ErrDenied),
			Hint: "check the advertise setting in the configuration of both computers, and which address the name resolves to"}
	}
}

// source is who the old primary of the group must prove to be.
func (p *production) source() pki.Identity {
	g, _ := p.node.o.Node.Catalog().Group(p.Group)
	return pki.Identity{Role: pki.RoleSource, Name: g.Source}
}

// at returns what is dialled for the old primary that listens at addr.
func (p *production) at(addr string) string {
	if host := p.source(); p.node.o.Relayed != nil && p.node.o.Relayed(host) {
		return netmux.At(host.Name, addr)
	}
	return addr
}

// dialSource connects to the old primary's shipping port.
func (p *production) dialSource(ctx context.Context, addr string) (net.Conn, error) {
	return dialer(p.node.o.DialSource).to(p.source())(ctx, p.at(addr))
}

// dialCompare connects to the old primary to compare hashes with it.
func (p *production) dialCompare(ctx context.Context, addr string) (net.Conn, error) {
	return dialer(p.node.o.DialCompare).to(p.source())(ctx, p.at(addr))
}
