package target

import (
	"context"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/target/index"
	"github.com/redoubt-dr/redoubt/target/shards"
)

// ReplaceNode begins to replace a node by another. On a site of two, it refuses if the replacement
// could never finish because the table of writes of a lost segment is gone too.
func (s *Store) ReplaceNode(ctx context.Context, old, with redoubt.NodeID) error {
	for _, in := range s.catalog.LostToHandOver(old, with) {
		if _, err := s.shards.SalvagedHead(ctx, index.Series{Group: in.Group, UUID: in.UUID, Epoch: in.Epoch}, &in.Segment); err != nil && !shards.NothingToMove(&in.Segment, err) {
			return &redoubt.Error{Op: "replace node", Object: string(old), Err: err, Hint: redoubt.Hint(err)}
		}
	}
	return s.node.Replace(ctx, old, with)
}
