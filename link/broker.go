package link

import (
	"context"
	"fmt"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/rpc"
	"github.com/redoubt-dr/redoubt/internal/base/waitlock"
)

const methodClaim = "link.claim"

// Patience is how long a host waits for one node before it asks the next.
const Patience = 2 * time.Second

// Broker lends shares at the leader; any other node forwards to that one. It stores
// nothing: a new leader raises no share until the loans of the last one are over.
type Broker struct {
	Node *cluster.Node
	Pool *rpc.Pool // reaches the other nodes where hosts do

	mu      waitlock.Mutex
	term    uint64    // of Raft, in which the ledgers were begun
	since   time.Time // when
	ledgers map[string]*ledger
}

// Serve has s answer hosts.
func (b *Broker) Serve(s *rpc.Server) { rpc.HandleJSON(s, methodClaim, b.answer) }

func (b *Broker) answer(ctx context.Context, peer pki.Identity, c claim) (g grant, err error) {
	if peer.Role == pki.RoleRunner || peer.Role == pki.RoleRelay { // it may have the name of a source
		return g, redoubt.ErrDenied
	}
	if peer.Role != pki.RoleTarget {
		c.Host, c.Relay = peer.Name, ""
	}
	return b.atLeader(ctx, c, peer.Role != pki.RoleTarget)
}

// atLeader has the leader answer a claim, which is forwarded once at most.
func (b *Broker) atLeader(ctx context.Context, c claim, forward bool) (g grant, err error) {
	if b.Node.IsLeader() {
		return b.lend(ctx, c)
	}
	leader, ok := b.Node.Leader()
	if !ok || !forward {
		return g, fmt.Errorf("the cluster has no leader: %w", redoubt.ErrUnavailable)
	}
	there := rpc.Any{Pool: b.Pool, Addrs: func() []string { return []string{leader.Addr} }, Patience: Patience}
	err = there.Call(ctx, methodClaim, c, &g)
	return g, err
}

func (b *Broker) lend(ctx context.Context, c claim) (grant, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if term := b.Node.Status().Term; term != b.term {
		ctx, cancel := context.WithTimeout(ctx, Patience)
		defer cancel()
		if err := b.Node.Barrier(ctx); err != nil { // a catalog that is behind may lack a limit
			return grant{}, err
		}
		b.term, b.since, b.ledgers = term, time.Now(), map[string]*ledger{}
	}
	l, err := Of(b.Node.Catalog(), c.Host)
	if l == nil || err != nil {
		return grant{}, err
	}
	if c.Relay != "" {
		c.Host += " through " + c.Relay
	}
	if c.Link != l.Name {
		c.Holds = 0
	}
	c.Holds, c.Wants = min(max(c.Holds, 0), 1), min(max(c.Wants, 0), 1)
	if b.ledgers[l.Name] == nil {
		b.ledgers[l.Name] = &ledger{since: b.since, loans: map[string]loan{}}
	}
	return grant{Link: l.Name, Schedule: l.Schedule, Share: b.ledgers[l.Name].lend(c, time.Now())}, nil
}
