package shards

import (
	"context"
	"errors"
	"math"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/target/index"
	"github.com/redoubt-dr/redoubt/target/peers"
	"github.com/redoubt-dr/redoubt/target/segment"
)

// A segment's head says which blocks it changed. Without it, a later point lacks everything that the
// segment may have changed. So if nothing else is left of a segment, a node that takes it over stores
// the head as an empty shard with a number that no manifest uses, which is deleted when the segment is
// pruned. Earlier versions also did so before they discarded a damaged shard.
const salvagedHead = math.MaxUint8

// readSalvagedHead returns the head that the node of shard i has saved.
func (s *Site) readSalvagedHead(ctx context.Context, sr index.Series, sg *catalog.Segment, i int) ([]byte, error) {
	id := ID(sr, sg, salvagedHead)
	if sg.Nodes[i] == s.o.Self {
		return s.o.Log.ReadHead(id)
	}
	return s.o.Peers.Read(ctx, sg.Nodes[i], methodHead, peers.Encode(readRequest{ID: id}))
}

// SalvagedHead returns the verified head of a lost segment. Unlike Head, it never answers from memory.
func (s *Site) SalvagedHead(ctx context.Context, sr index.Series, sg *catalog.Segment) ([]byte, error) {
	head, err := s.fetchHead(ctx, sr, sg)
	if err != nil {
		return nil, &redoubt.Error{Op: "take over lost segment", Object: SegmentName(sr, sg.Ordinal), Err: err,
			Hint: readHint(err, "a new node needs it to read later recovery points; if all nodes are running, see \"Replace a node\" in docs/guides/nodes.md")}
	}
	return head.Encoded(), nil
}

// PutSalvagedHead stores the head of a pack that is lost from the start on all of its nodes.
func (s *Site) PutSalvagedHead(ctx context.Context, sr index.Series, sg *catalog.Segment, head []byte) error {
	for _, n := range sg.Nodes {
		if err := s.Put(ctx, n, &segment.Shard{ID: ID(sr, sg, salvagedHead), K: sg.K, M: sg.M, Size: sg.Size, Head: head}); err != nil {
			return err
		}
	}
	return nil
}

// NothingToMove reports whether an error from reading a head means that the segment can change its
// nodes without it. That is true only for packs: a node's index may be the last copy of the head of
// a segment, which has to wait for compaction.
func NothingToMove(sg *catalog.Segment, err error) bool {
	return catalog.IsPackEpoch(sg.Epoch) && errors.Is(err, ErrHeadLost)
}

// CopySalvagedHead stores the saved head of a lost segment on this node.
func (s *Site) CopySalvagedHead(ctx context.Context, sr index.Series, sg *catalog.Segment) error {
	id := ID(sr, sg, salvagedHead)
	if b, err := s.o.Log.ReadHead(id); err == nil {
		_, err = parseHead(b, sr, sg)
		return err
	}
	head, err := s.SalvagedHead(ctx, sr, sg)
	if err != nil {
		return err
	}
	return s.o.Log.Put(ctx, &segment.Shard{ID: id, K: sg.K, M: sg.M, Size: sg.Size, Head: head})
}
