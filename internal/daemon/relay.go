package daemon

import (
	"context"
	"net"
	"path/filepath"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/netmux"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/rpc"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/internal/relay"
	"github.com/redoubt-dr/redoubt/internal/site/config"
	"github.com/redoubt-dr/redoubt/ship"
)

// methodReached asks the site for the last LSN that it has kept of an epoch that is over.
const methodReached = "relay.reached"

// openRelay makes this host a relay, if it has that role.
func (n *node) openRelay(undo *cleanup) error {
	c := n.cfg.Relay
	if c == nil {
		return nil
	}
	limit, err := config.ParseLimit(c.Limit)
	if err != nil {
		return err
	}
	trunk := newTrunk(n, n.relayNodes, limit)
	undo.add(inBackground(trunk.Run))
	site := &rpc.Any{Pool: rpc.NewPool(n.dial(netmux.ProtoSite, pki.RoleTarget)), Addrs: n.relayNodes, Patience: 10 * time.Second}
	undo.add(site.Pool.Close)
	n.relay, err = relay.Open(relay.Options{
		FS: vfs.OS, Dir: n.cfg.RelayDir(), IdentityDir: n.cfg.Identity, Room: int64(c.Room), Space: vfs.Space,
		Trunk: trunk, Logger: n.log, Now: time.Now,
		Reached: func(ctx context.Context, a ship.Account) (lsn redoubt.LSN, err error) {
			err = site.Call(ctx, methodReached, a, &lsn)
			return lsn, err
		},
	})
	if err != nil {
		return err
	}
	undo.add(n.relay.Close)
	l := n.mux.Listener(netmux.ProtoDeposit, pki.RoleSource)
	go n.report("deposits", func() error { return n.relay.Serve(l) })
	return nil
}

// sourceRelays returns the relays that the source names, or nil.
func (n *node) sourceRelays() ship.Relays {
	relays, _ := netmux.SplitRelays(n.cfg.Source.Targets)
	if len(relays) == 0 {
		return nil
	}
	return &relay.Client{Relays: relays, FS: vfs.OS, Dir: filepath.Join(n.cfg.DataDir, "known-relays"),
		Dial: func(ctx context.Context, addr string) (net.Conn, error) {
			return n.machine.Dial.DialRelay(ctx, addr, netmux.ProtoDeposit, n.cred)
		}}
}

// reached answers methodReached, to a caller that knows the group's UUID.
func (t *targetRole) reached(_ context.Context, _ pki.Identity, a ship.Account) (redoubt.LSN, error) {
	g, ok := t.node.Catalog().Group(a.Group)
	if !ok || g.UUID != a.UUID || g.Epoch <= a.Epoch {
		return 0, nil
	}
	lsn, _ := g.Lineage.PartsFrom(a.Epoch)
	return lsn, nil
}
