package shards

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/extents"
	"github.com/redoubt-dr/redoubt/ship"
	"github.com/redoubt-dr/redoubt/target/index"
	"github.com/redoubt-dr/redoubt/target/peers"
	"github.com/redoubt-dr/redoubt/target/segment"
)

// The catalog records only which shards are whole. What is left of the others is known to their
// nodes, which are asked for it.

// methodGaps asks a node which ranges of a shard it cannot read.
const methodGaps = "target.gaps" // gapsRequest -> gapsAnswer

type gapsRequest struct {
	readRequest      // N is the size of the shard
	Scan        bool // read the shard even if no damage is known
}

// Loss is what cannot be read of a segment.
type Loss struct {
	Ranges  []redoubt.Extent // of the encoded delta, sorted; shared, so do not change them
	Certain bool             // every member that may have more has answered
}

// Hits reports whether the write at [off, off+n) of an inflated block is unreadable. A compressed
// block can only be read whole.
func (l Loss) Hits(block ship.BlockRef, off, n uint32) bool {
	needed := redoubt.Extent{Off: uint64(block.Off), Len: uint64(block.Len)}
	if block.Codec == ship.CodecNone {
		needed = redoubt.Extent{Off: needed.Off + uint64(off), Len: uint64(n)}
	}
	i := firstAfter(l.Ranges, needed.Off)
	return i < len(l.Ranges) && l.Ranges[i].Overlaps(needed)
}

// Evidence says which shards count as whole.
type Evidence uint8

// The kinds of Evidence.
const (
	Listed    Evidence = iota // those that the catalog lists, even on a node that is down
	Reachable                 // those of which their node now knows no damage
	Verified                  // those that are read in full; for rescue, where no scrub updates the catalog
)

type lossKey struct {
	headKey
	evidence Evidence
}

type knownLoss struct {
	Loss
	stored uint64 // as in the manifest at the time
	until  time.Time
}

// How long answers are kept. A change of the manifest or a failed read ends that early.
const (
	certainFor   = 10 * time.Second
	uncertainFor = time.Second
)

// Loss returns what is lost of a segment, which is nothing unless sg.Lost().
func (s *Site) Loss(ctx context.Context, sr index.Series, sg *catalog.Segment) (Loss, error) {
	return s.LossBy(ctx, sr, sg, Listed)
}

// LossBy returns what cannot be read of a segment, going by some evidence.
func (s *Site) LossBy(ctx context.Context, sr index.Series, sg *catalog.Segment, evidence Evidence) (Loss, error) {
	if sg.Gone() || evidence == Listed && !sg.Lost() {
		return Loss{Certain: true}, nil
	}
	key := lossKey{headKey{sr, sg.Ordinal, sg.CRC}, evidence}
	if known, ok := s.losses.Get(key); ok && known.stored == sg.Stored && time.Now().Before(known.until) {
		return known.Loss, nil
	}
	st, certain := s.askGaps(ctx, sr, sg, evidence)
	if err := ctx.Err(); err != nil {
		return Loss{}, err
	}
	known := knownLoss{Loss{st.lost(sg), certain}, sg.Stored, time.Now().Add(uncertainFor)}
	if certain || evidence == Verified {
		known.until = time.Now().Add(certainFor)
	}
	s.losses.Put(key, known, 256+16*int64(len(known.Ranges)))
	return known.Loss, nil
}

func (s *Site) forgetLoss(sr index.Series, sg *catalog.Segment) {
	for _, evidence := range []Evidence{Listed, Reachable} {
		s.losses.Remove(lossKey{headKey{sr, sg.Ordinal, sg.CRC}, evidence})
	}
}

// Unrecoverable returns the gaps that Restore would leave in shard i now, without fetching any data,
// and whether all members have answered.
func (s *Site) Unrecoverable(ctx context.Context, sr index.Series, sg *catalog.Segment, i int) (gaps []redoubt.Extent, certain bool) {
	st, certain := s.askGaps(ctx, sr, sg, Reachable)
	return st.unrecoverable(i), certain
}

// lost returns the unrecoverable ranges of the data shards as ranges of the encoded delta.
func (st *stripes) lost(sg *catalog.Segment) (out []redoubt.Extent) {
	for i := range st.k {
		for _, gap := range st.unrecoverable(i) {
			gap.Off += uint64(i) * uint64(sg.ShardSize)
			if gap = gap.Intersect(redoubt.Extent{Len: uint64(sg.Size)}); !gap.Empty() {
				out = append(out, gap)
			}
		}
	}
	return extents.Union(out)
}

// askGaps asks the nodes of a segment for the gaps of their shards.
func (s *Site) askGaps(ctx context.Context, sr index.Series, sg *catalog.Segment, evidence Evidence) (_ *stripes, certain bool) {
	st := newStripes(sg.K, sg.M, 0, sg.ShardSize)
	var wg sync.WaitGroup
	var unanswered atomic.Bool
	for i, id := range sg.Nodes {
		listed := sg.Stored&(1<<i) != 0
		node, known := s.o.Catalog.Node(id)
		member := known && node.State.Member()
		switch {
		case listed && evidence == Listed:
			st.set(i, nil, nil)
			continue
		case evidence == Verified:
		case !member:
			continue
		case !s.o.Peers.Answers(id):
			unanswered.Store(true)
			continue
		}
		wg.Go(func() {
			gaps, err := s.gapsOf(ctx, id, gapsRequest{readRequest{ID: ID(sr, sg, i), N: sg.ShardSize}, !listed || evidence == Verified})
			if err != nil {
				unanswered.Store(true)
				return
			}
			st.set(i, nil, gaps)
		})
	}
	wg.Wait()
	return st, !unanswered.Load()
}

func (s *Site) gapsOf(ctx context.Context, node redoubt.NodeID, r gapsRequest) ([]redoubt.Extent, error) {
	if node == s.o.Self {
		return s.gapsHere(&r)
	}
	var a gapsAnswer
	b, err := s.o.Peers.Read(ctx, node, methodGaps, peers.Encode(r))
	if err == nil {
		_, err = peers.Decode(b, &a)
	}
	return a.Gaps, err
}

func (s *Site) serveGaps(_ context.Context, body []byte) ([]byte, error) {
	var r gapsRequest
	if _, err := peers.Decode(body, &r); err != nil {
		return nil, err
	}
	gaps, err := s.gapsHere(&r)
	return peers.Encode(gapsAnswer{gaps}), err
}

// gapsHere counts a shard that is missing, or was split with another code, as one gap.
func (s *Site) gapsHere(r *gapsRequest) (gaps []redoubt.Extent, _ error) {
	info, err := s.o.Log.Info(r.ID)
	if err == nil && !r.Scan && !s.o.Log.IsDamaged(r.ID) {
		_, err = s.o.Log.ReadRange(r.ID, 0, min(1, info.ShardLen)) // This fails without the key.
		s.noticeRot(r.ID, err)
	}
	if segment.IsDamage(err) || err == nil && (r.Scan || s.o.Log.IsDamaged(r.ID)) {
		gaps, err = s.o.Log.Gaps(r.ID)
	}
	if errors.Is(err, redoubt.ErrNotFound) || errors.Is(err, redoubt.ErrCorrupt) || err == nil && info.ShardLen != r.N {
		return []redoubt.Extent{{Len: uint64(r.N)}}, nil
	}
	_, gaps = s.fillFromHead(r.ID, gaps)
	return gaps, err
}
