package shards

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/rpc"
	"github.com/redoubt-dr/redoubt/internal/base/secret"
	"github.com/redoubt-dr/redoubt/target/index"
	"github.com/redoubt-dr/redoubt/target/segment"
)

// Every failed read of a segment is a redoubt.UnreadableError. Data counts as lost only if
//
//   - it could not be read even if every member that has not answered had its whole shard, and
//   - the catalog is known to be current, so the shards have not just been moved or compacted.
//
// In every other case it is unreachable, because a reader that waits loses only time.

// RefuseReads answers the requests for shards as unavailable until Serve is called. A node that is
// starting would otherwise report that it does not know them, which reads like a missing shard.
func RefuseReads(server *rpc.Server) {
	for _, method := range []string{methodRead, methodHead, methodGaps, methodSalvage} {
		server.Handle(method, func(context.Context, pki.Identity, []byte) ([]byte, error) {
			return nil, fmt.Errorf("the node is starting: %w", redoubt.ErrUnavailable)
		})
	}
}

func (s *Site) isMember(id redoubt.NodeID) bool {
	n, ok := s.o.Catalog.Node(id)
	return ok && n.State.Member()
}

// reportsLoss reports whether err includes a node's answer that a shard is missing or damaged.
func reportsLoss(err error) bool { return errors.Is(err, redoubt.ErrNotFound) || segment.IsDamage(err) }

// mayHave reports whether a node may have what it has failed to supply with err.
func (s *Site) mayHave(id redoubt.NodeID, err error) bool {
	return s.isMember(id) && (!reportsLoss(err) || errors.Is(err, secret.ErrNoKey) || redoubt.IsExhausted(err))
}

// unreachable returns the error for a read that may succeed later.
func (s *Site) unreachable(sg *catalog.Segment, cause error) *redoubt.UnreadableError {
	e := &redoubt.UnreadableError{Err: cause}
	for _, id := range sg.Nodes {
		if s.isMember(id) && (!s.o.Peers.Answers(id) || s.o.Peers.LacksKey(id)) {
			e.Nodes = append(e.Nodes, id)
		}
	}
	return e
}

// lostIfCurrent returns the error for data that the nodes in the manifest sg cannot supply.
func (s *Site) lostIfCurrent(ctx context.Context, sr index.Series, sg *catalog.Segment, cause error) *redoubt.UnreadableError {
	ctx, cancel := context.WithTimeout(ctx, lookAgain)
	defer cancel()
	if s.o.Cluster.Barrier(ctx) != nil {
		return s.unreachable(sg, cause)
	}
	now, err := s.Segment(sr, sg.Ordinal)
	if err != nil || now.Gone() || moved(sg, &now) || now.Stored&^sg.Stored != 0 {
		return &redoubt.UnreadableError{Err: cause}
	}
	return &redoubt.UnreadableError{Lost: true, Err: cause}
}

// moved reports whether a segment was thinned or has changed its nodes between two manifests.
func moved(old, now *catalog.Segment) bool {
	return now.CRC != old.CRC || now.Gone() != old.Gone() || !slices.Equal(now.Nodes, old.Nodes)
}
