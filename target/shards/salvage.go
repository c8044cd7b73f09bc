package shards

import (
	"cmp"
	"context"
	"errors"
	"math"
	"math/bits"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/target/index"
	"github.com/redoubt-dr/redoubt/target/peers"
	"github.com/redoubt-dr/redoubt/target/segment"
)

// A segment's head says which blocks it changed. Without it, no later point can be looked up, even
// one that needs none of the segment's data, and the segment can never be pruned. So a node saves
// the head before it discards a corrupt shard that cannot be rebuilt. It stores the head as an empty
// shard with a number that no manifest uses, which is deleted when the segment is pruned.
const salvagedHead = math.MaxUint8

const salvageTimeout = 30 * time.Second

// salvageHead saves the head of a corrupt shard if the segment is lost without that shard.
func (s *Site) salvageHead(id segment.ID) error {
	sg, err := s.Segment(index.Series{Group: id.Group, UUID: id.UUID, Epoch: id.Epoch}, id.Ordinal)
	current := err == nil && sg.CRC == id.CRC && id.Shard != salvagedHead
	if !current || bits.OnesCount64(sg.Stored&^(1<<id.Shard)) >= int(sg.K) {
		return nil
	}
	head, err := s.o.Log.ReadHead(id)
	if err != nil && (id.Shard == 0 || sg.K == 1) { // The data begins with a second copy.
		head, err = s.o.Log.ReadRange(id, 0, sg.HeadLen)
	}
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), salvageTimeout)
	defer cancel()
	id.Shard = salvagedHead
	return s.o.Log.Put(ctx, &segment.Shard{ID: id, K: sg.K, M: sg.M, Size: sg.Size, Head: head})
}

// readSalvagedHead returns the head that the node of shard i has saved.
func (s *Site) readSalvagedHead(ctx context.Context, sr index.Series, sg *catalog.Segment, i int) ([]byte, error) {
	id := ID(sr, sg, salvagedHead)
	if sg.Nodes[i] == s.o.Self {
		return s.o.Log.ReadHead(id)
	}
	return s.o.Peers.Read(ctx, sg.Nodes[i], methodHead, peers.Encode(readRequest{ID: id}))
}

// SalvagedHead returns the verified head that one of a lost segment's nodes has saved. Unlike Head,
// it never answers from memory.
func (s *Site) SalvagedHead(ctx context.Context, sr index.Series, sg *catalog.Segment) ([]byte, error) {
	var errs []error
	for i, id := range sg.Nodes {
		if n, ok := s.o.Catalog.Node(id); !ok || !n.State.Member() {
			continue
		}
		b, err := s.readSalvagedHead(ctx, sr, sg, i)
		if err == nil {
			if _, err = parseHead(b, sr, sg); err == nil {
				return b, nil
			}
		}
		errs = append(errs, err)
	}
	err := s.asUnavailable(sr, sg, cmp.Or(errors.Join(errs...), ErrMissing))
	return nil, &redoubt.Error{Op: "read the table of writes of lost segment", Object: SegmentName(sr, sg.Ordinal), Err: err,
		Hint: readHint(err, "a new node needs it to read later recovery points; if both nodes are running, see \"Replace the only node\" in docs/guides/small-sites.md")}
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
