package report

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/rpc"
)

// passPatience bounds the wait for another node, which gets the next report if not this one.
const passPatience = time.Second

// ServeHosts has a relay take the reports of hosts, and answer each with what describe returns,
// without the spools of other hosts.
func (b *Board) ServeHosts(s *rpc.Server, describe func() *adminv1.Relay) {
	rpc.HandleJSON(s, method, func(_ context.Context, peer pki.Identity, e envelope) (envelope, error) {
		r, err := e.unpack()
		if err != nil {
			return envelope{}, err
		}
		b.post(peer, &adminv1.RelayReport{Ways: r.Ways})
		self := describe()
		self.Spools = slices.DeleteFunc(self.Spools, func(s *adminv1.Spool) bool { return s.Host != peer.Name })
		return pack(&adminv1.RelayReport{Relay: self}), nil
	})
}

// ServeSite has a node take reports and pass them on to the other nodes, at these addresses: so
// each crosses the link once.
func (b *Board) ServeSite(s *rpc.Server, pool *rpc.Pool, others func() []string) {
	rpc.HandleJSON(s, method, func(ctx context.Context, peer pki.Identity, e envelope) (none envelope, _ error) {
		if e.From != nil && peer.Role != pki.RoleTarget {
			return none, fmt.Errorf("%s may not send a relay status report on behalf of another daemon: %w", peer, redoubt.ErrDenied)
		}
		r, err := e.unpack()
		if err != nil {
			return none, err
		}
		if e.From != nil {
			b.post(*e.From, r)
			return none, nil
		}
		b.post(peer, r)
		body, err := json.Marshal(envelope{From: &peer, Data: e.Data})
		if err != nil {
			return none, err
		}
		ctx, cancel := context.WithTimeout(ctx, passPatience)
		defer cancel()
		var calls sync.WaitGroup
		for _, addr := range others() {
			calls.Go(func() { _, _ = pool.Call(ctx, addr, method, body) })
		}
		calls.Wait()
		return none, nil
	})
}
