package daemon

import (
	"context"

	"github.com/redoubt-dr/redoubt/internal/base/netmux"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/rpc"
	"github.com/redoubt-dr/redoubt/link"
)

// newShare returns the host's share of its site's link, and what renews it until ctx is done.
func newShare(n *node, targets func() []string) (_ *link.Share, run func(ctx context.Context)) {
	site := &rpc.Any{Pool: rpc.NewPool(n.dialSite(netmux.ProtoSite)), Addrs: targets, Patience: link.Patience}
	share := link.NewShare(site.Call)
	return share, func(ctx context.Context) {
		share.Run(ctx)
		_ = site.Pool.Close() // it only hangs up
	}
}

// lendShares answers the hosts that share a link.
func (t *targetRole) lendShares(n *node) *link.Broker {
	b := &link.Broker{Node: t.node, Pool: rpc.NewPool(n.dial(netmux.ProtoSite, pki.RoleTarget))}
	t.undo.add(b.Pool.Close)
	b.Serve(t.hosts)
	return b
}

// sharesLink reports whether a host must ask for a share; in doubt it must.
func (t *targetRole) sharesLink(host string) bool {
	l, err := link.Of(t.node.Catalog(), host)
	return l != nil || err != nil
}
