package shards

import (
	"bytes"
	"context"
	"crypto/subtle"
	"errors"
	"fmt"
	"slices"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/ship"
	"github.com/redoubt-dr/redoubt/target/index"
	"github.com/redoubt-dr/redoubt/target/segment"
)

// CorrectLeftover reports whether a shard of this node belongs to a delta with other LSNs than the
// committed one, and corrects it. Earlier versions could confuse two such deltas; see ship.Delta.Salted.
func (s *Site) CorrectLeftover(ctx context.Context, id segment.ID) (found bool, err error) {
	sr := index.Series{Group: id.Group, UUID: id.UUID, Epoch: id.Epoch}
	sg, err := s.Segment(sr, id.Ordinal)
	if err != nil || sg.CRC != id.CRC || int(id.Shard) >= len(sg.Nodes) {
		return false, err
	}
	b, err := s.o.Log.ReadHead(id)
	if err != nil {
		return false, err
	}
	stale, err := ship.ParseHead(b)
	if err != nil || stale.First == sg.First && stale.Last == sg.Last {
		return false, err
	}
	if _, locked := s.o.Catalog.Lock(id.Group); locked { // other nodes must not be able to change locked data
		return true, fmt.Errorf("the group has a retention lock: %w", redoubt.ErrState)
	}
	head, err := s.Head(ctx, sr, &sg)
	if err != nil {
		return true, err
	}
	unusable, unanswered := make([]bool, len(sg.Nodes)), error(nil)
	for i, node := range sg.Nodes {
		if node == s.o.Self {
			continue
		}
		theirs, err := s.peerHead(ctx, sr, &sg, i)
		unusable[i] = !bytes.Equal(theirs, head.Encoded())
		if err != nil && !errors.Is(err, redoubt.ErrNotFound) && !errors.Is(err, redoubt.ErrCorrupt) {
			unanswered = fmt.Errorf("node %s may have a correct shard: %w: %w", node, redoubt.ErrUnavailable, err)
		}
	}
	data, err := s.decode(ctx, sr, &sg, int(id.Shard), 0, sg.ShardSize, func(i int) bool { return unusable[i] })
	if err != nil && unanswered != nil {
		return true, unanswered
	}
	if err != nil {
		data, err = s.exchangeHead(id, &sg, stale, head)
	}
	if err != nil {
		return true, err
	}
	ctx = context.WithoutCancel(ctx) // a shutdown must not come between the two steps
	if err := s.o.Log.Delete(ctx, id); err != nil {
		return true, err
	}
	return true, s.o.Log.Put(ctx, &segment.Shard{ID: id, K: sg.K, M: sg.M, Size: sg.Size, Head: head.Encoded(), Data: data})
}

// exchangeHead computes the right shard from a leftover, for when too few others are right. It assumes
// that blocks with equal checksums are equal. The code is linear, so the two deltas' shards differ by
// the shard of their difference.
func (s *Site) exchangeHead(id segment.ID, sg *catalog.Segment, stale, head *ship.Delta) ([]byte, error) {
	info, err := s.o.Log.Info(id)
	if err != nil {
		return nil, err
	}
	if info.K != sg.K || head.HeadLen() != stale.HeadLen() || !slices.Equal(head.Blocks(), stale.Blocks()) {
		return nil, fmt.Errorf("the shard has other data or another code than the segment: %w", redoubt.ErrCorrupt)
	}
	difference := make([]byte, sg.Size)
	subtle.XORBytes(difference, stale.Encoded(), head.Encoded())
	corrections, _, err := s.Split(difference, int(sg.K), int(sg.M))
	if err != nil {
		return nil, err
	}
	data, err := s.o.Log.ReadRange(id, 0, sg.ShardSize)
	subtle.XORBytes(data, data, corrections[id.Shard])
	return data, err
}
