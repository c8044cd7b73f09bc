// Package store is the secondary site's side of site policies: it keeps them and the
// labels of hosts in the catalog, gives them out to hosts, and carries out retention
// and checks.
package store

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/policy"
	"github.com/redoubt-dr/redoubt/timeline"
)

// Cluster is what a Store asks of a cluster.Node.
type Cluster interface {
	ID() redoubt.NodeID
	Catalog() *catalog.Catalog
	Leader() (cluster.Peer, bool)
	Barrier(ctx context.Context) error
	Propose(ctx context.Context, cmd catalog.Command) (any, error)
	Amend(ctx context.Context, decide func(*catalog.Catalog) ([]catalog.Document, error)) error
}

// Options of a Store. All but Retention and Delays are required.
type Options struct {
	Cluster   Cluster
	Retention *timeline.Policy // target.retention of this node; nil: timeline.DefaultPolicy
	// Delays reports whether the site delays deletions. If so, a change of policies or labels holds
	// weaker protection back until it is accepted.
	Delays func(*catalog.Catalog) bool
	// Check carries a recovery check out on this node. A bad verdict is no error.
	Check  func(ctx context.Context, group redoubt.GroupID, c policy.Check) error
	Logger *slog.Logger
	Now    func() time.Time
}

// Store is one node's access to the policies. Its methods may be called concurrently.
type Store struct {
	o Options

	mu    sync.Mutex
	docs  *documents           // as they were read last
	quiet map[string]time.Time // by host: until when it may not report again
}

// New returns the Store of a node.
func New(o Options) *Store { return &Store{o: o, docs: &documents{}, quiet: map[string]time.Time{}} }

// tick is how often a node looks at the groups that it owns.
const tick = 2 * time.Second

// Run carries out retention and checks for the groups that this node owns, until ctx is done.
func (s *Store) Run(ctx context.Context) {
	var both sync.WaitGroup
	both.Go(func() { s.repeat(ctx, "retention", s.settle) })
	both.Go(func() { s.repeat(ctx, "checks", (&schedule{s, map[groupCheck]rest{}}).round) })
	both.Wait()
}

func (s *Store) repeat(ctx context.Context, what string, round func(context.Context) error) {
	failing := false
	for range uptime.Aligned(ctx, tick) {
		err := round(ctx)
		if err != nil && !failing && ctx.Err() == nil {
			s.o.Logger.Warn("cannot apply the site policies; will retry", "what", what, "err", err, "hint", redoubt.Hint(err))
		}
		failing = err != nil
	}
}

// owned returns the groups whose stream this node receives; none at a site that has
// never had a policy.
func (s *Store) owned(d *documents) (out []catalog.Group) {
	if d.unused() {
		return nil
	}
	for _, g := range s.o.Cluster.Catalog().Groups() {
		if g.Owner == s.o.Cluster.ID() {
			out = append(out, g)
		}
	}
	return out
}
