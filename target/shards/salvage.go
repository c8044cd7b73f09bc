package shards

import (
	"context"
	"math"
	"math/bits"
	"time"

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
