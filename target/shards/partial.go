package shards

import (
	"context"
	"errors"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/slab"
	"github.com/redoubt-dr/redoubt/ship"
	"github.com/redoubt-dr/redoubt/target/index"
	"github.com/redoubt-dr/redoubt/target/peers"
)

// The host's checksums cover whole blocks of up to 256 KiB. A part of a block is verified
// against them through a chain, without reading the rest:
//
//  1. The node that holds the shard verifies the range against the checksums of its chunks.
//  2. The checksums of the chunks add up to that of the shard (segment.Log.Sum). The reader
//     sends the sum that it expects with each request, and the node compares the two.
//  3. The checksums of the data shards add up to that of the delta, and so do the host's
//     checksums of the blocks. The reader compares these once for each segment.
//
// So a shard that was already wrong when its chunks were summed is not served, whether it
// was stored by the owner, moved or rebuilt. Parity has no such chain: a computed range must
// be verified as part of a whole block or write.

const (
	methodSum  = "target.sum"  // readRequest -> sumAnswer
	methodPart = "target.part" // partRequest -> verified bytes of a shard
)

type sumAnswer struct{ Sum uint32 }

// shardSums are the verified checksums of a segment's data shards.
type shardSums struct {
	of    []uint32  // nil if they could not be verified
	retry time.Time // when to try again in that case
}

const (
	sumsRetry = 10 * time.Second
	sumsBytes = 256 // memory of a cached shardSums, without the checksums
)

// ReadVerified returns bytes [off, off+n) of the encoded delta, verified against the host's
// checksums in head. The caller frees them. If that is not possible, for example because a
// node is down, ok is false, and the caller must read and verify whole blocks.
func (s *Site) ReadVerified(ctx context.Context, sr index.Series, sg *catalog.Segment, head *ship.Delta, off, n uint32) (b slab.Part, ok bool) {
	if uint64(off)+uint64(n) > uint64(sg.Size) || sg.ShardSize == 0 {
		return b, false
	}
	i, from := int(off/sg.ShardSize), off%sg.ShardSize
	if from+n > sg.ShardSize || !s.WorthAsking(sg, i) {
		return b, false
	}
	sums := s.verifiedSums(ctx, sr, sg, head)
	if sums == nil {
		return b, false
	}
	r := partRequest{id: ID(sr, sg, i), sum: sums[i], off: from, n: n}
	var err error
	if sg.Nodes[i] == s.o.Self {
		b, err = s.partHere(&r)
	} else {
		b, err = s.o.Peers.ReadPart(ctx, sg.Nodes[i], methodPart, r.encode())
	}
	return b, err == nil && len(b.Data) == int(n)
}

func (s *Site) partHere(r *partRequest) (slab.Part, error) {
	if s.o.Log.IsDamaged(r.id) { // The catalog is about to say so too, and then nobody asks.
		return slab.Part{}, redoubt.ErrCorrupt
	}
	b, err := s.o.Log.ReadPartOf(r.id, r.sum, r.off, r.n)
	s.noticeRot(r.id, err)
	return b, err
}

func (s *Site) servePart(_ context.Context, body []byte) (slab.Part, error) {
	r, err := decodePartRequest(body)
	if err != nil {
		return slab.Part{}, err
	}
	return s.partHere(&r)
}

// verifiedSums returns the checksums of the segment's data shards, or nil unless they match the host's.
func (s *Site) verifiedSums(ctx context.Context, sr index.Series, sg *catalog.Segment, head *ship.Delta) []uint32 {
	key := headKey{sr, sg.Ordinal, sg.CRC}
	sums, err := s.sums.Load(key, func() (shardSums, int64, error) {
		of, err := s.fetchSums(ctx, sr, sg)
		if ctx.Err() != nil || errors.Is(err, errAvoided) {
			return shardSums{}, 0, errors.Join(ctx.Err(), err)
		}
		if err == nil && !addUp(of, sg, head) {
			s.o.Logger.Error("the shards of a segment do not match the checksums of its writes; reading whole blocks instead", "segment", SegmentName(sr, sg.Ordinal))
			err = redoubt.ErrCorrupt
		}
		if err != nil {
			return shardSums{retry: time.Now().Add(sumsRetry)}, sumsBytes, nil
		}
		return shardSums{of: of}, sumsBytes + 4*int64(len(of)), nil
	})
	if err == nil && sums.of == nil && time.Now().After(sums.retry) {
		s.sums.Remove(key)
	}
	return sums.of
}

// fetchSums asks the nodes for the checksums of the segment's data shards.
func (s *Site) fetchSums(ctx context.Context, sr index.Series, sg *catalog.Segment) ([]uint32, error) {
	sums := make([]uint32, sg.K)
	for i := range sums {
		if !s.WorthAsking(sg, i) {
			return nil, errAvoided
		}
	}
	var g errgroup.Group
	for i := range sums {
		g.Go(func() (err error) {
			r := readRequest{ID: ID(sr, sg, i)}
			if sg.Nodes[i] == s.o.Self {
				sums[i], err = s.sumHere(&r)
				return err
			}
			var a sumAnswer
			b, err := s.o.Peers.Read(ctx, sg.Nodes[i], methodSum, peers.Encode(r))
			if err == nil {
				_, err = peers.Decode(b, &a)
			}
			sums[i] = a.Sum
			return err
		})
	}
	err := g.Wait()
	return sums, err
}

// addUp reports whether data shards with these checksums hold the delta that head describes.
func addUp(sums []uint32, sg *catalog.Segment, head *ship.Delta) bool {
	padding := len(sums)*int(sg.ShardSize) - head.Size()
	if padding < 0 {
		return false
	}
	want := redoubt.Checksum(head.Encoded()[:head.HeadLen()])
	for _, b := range head.Blocks() {
		want = redoubt.ChecksumJoin(want, b.CRC, int64(b.Len))
	}
	var got uint32
	for _, sum := range sums {
		got = redoubt.ChecksumJoin(got, sum, int64(sg.ShardSize))
	}
	return got == redoubt.ChecksumUpdate(want, make([]byte, padding))
}

func (s *Site) sumHere(r *readRequest) (uint32, error) {
	sum, err := s.o.Log.Sum(r.ID)
	s.noticeRot(r.ID, err)
	return sum, err
}

func (s *Site) serveSum(_ context.Context, body []byte) ([]byte, error) {
	var r readRequest
	if _, err := peers.Decode(body, &r); err != nil {
		return nil, err
	}
	sum, err := s.sumHere(&r)
	return peers.Encode(sumAnswer{sum}), err
}
