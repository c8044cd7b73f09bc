package shards

import (
	"context"
	"errors"
	"slices"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/target/index"
	"github.com/redoubt-dr/redoubt/target/peers"
	"github.com/redoubt-dr/redoubt/target/segment"
)

// Place chooses the nodes of a new segment's shards. ErrUnavailable if there are
// fewer active nodes than shards.
func (s *Site) Place(ordinal uint64, k, m int) ([]redoubt.NodeID, error) {
	return s.layouts.place(s.o.Catalog.Nodes(), s.o.Peers.Up, ordinal, k+m, m)
}

// PlacePack is Place for a pack. It avoids full nodes if there are enough others.
func (s *Site) PlacePack(ordinal uint64, k, m int) ([]redoubt.NodeID, error) {
	hasRoom := func(n redoubt.NodeID) bool { return s.o.Peers.Up(n) && !s.o.Peers.Full(n) }
	nodes, err := s.layouts.place(s.o.Catalog.Nodes(), hasRoom, ordinal, k+m, m)
	if slices.ContainsFunc(nodes, func(n redoubt.NodeID) bool { return !hasRoom(n) }) {
		return s.Place(ordinal, k, m)
	}
	return nodes, err
}

// Storing reports whether a node answers and can store shards.
func (s *Site) Storing(id redoubt.NodeID) bool { return s.o.Peers.Up(id) }

// ParityFor returns the number of parity shards for a segment that is rewritten: those that it has,
// or those that it is about to get because the site has grown.
func (s *Site) ParityFor(sr index.Series, sg *catalog.Segment) int {
	if sg.K > 1 {
		return int(sg.M)
	}
	g, _ := s.o.Catalog.Group(sr.Group)
	_, m := s.o.Catalog.Code(g.K, g.M)
	return max(m, int(sg.M))
}

// Homes chooses where the shards of a segment go that is rewritten with the code sg.K+sg.M: where
// they are now, or as for a new segment if it gets more shards, or if one of these nodes leaves, is
// down, or has a log that failed.
func (s *Site) Homes(sg *catalog.Segment) ([]redoubt.NodeID, error) {
	grows := len(sg.Nodes) < int(sg.K)+int(sg.M)
	for _, id := range sg.Nodes {
		if n, _ := s.o.Catalog.Node(id); grows || n.State != catalog.NodeActive || !s.o.Peers.Up(id) {
			return s.Place(sg.Ordinal, int(sg.K), int(sg.M))
		}
	}
	return sg.Nodes, nil
}

// Put makes a shard durable on the node. The shard's memory may be read until Put
// returns, no longer.
func (s *Site) Put(ctx context.Context, node redoubt.NodeID, sh *segment.Shard) error {
	if node == s.o.Self {
		s.ingested.Add(uint64(len(sh.Head) + len(sh.Data)))
		return s.putHere(ctx, sh)
	}
	meta := peers.Encode(putRequest{ID: sh.ID, K: sh.K, M: sh.M, Size: sh.Size, HeadLen: uint32(len(sh.Head))})
	_, err := s.o.Peers.Call(ctx, node, methodPut, meta, sh.Head, sh.Data)
	if errors.Is(err, redoubt.ErrFailed) {
		s.o.Peers.Fail(node, err)
	}
	return err
}

// putHere stores a shard on this node. Another shard can have its ID if the delta was first split with
// another code, or if the owner is too old to salt deltas. Unless the segment is committed, it is replaced.
func (s *Site) putHere(ctx context.Context, sh *segment.Shard) error {
	put := s.o.Log.Put
	if catalog.IsPackEpoch(sh.ID.Epoch) {
		put = s.o.Log.PutReplacement
	}
	err := put(ctx, sh)
	if !errors.Is(err, redoubt.ErrExists) {
		return err
	}
	if _, locked := s.o.Catalog.Lock(sh.ID.Group); locked { // the segment may be committed, and this catalog behind
		if err := s.o.Cluster.Barrier(ctx); err != nil {
			return err
		}
	}
	if sh.ID.Ordinal < s.o.Catalog.SegmentCount(sh.ID.Group, sh.ID.Epoch) {
		return err
	}
	if err := s.o.Log.Delete(ctx, sh.ID); err != nil {
		return err
	}
	return put(ctx, sh)
}
