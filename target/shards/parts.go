package shards

import (
	"context"
	"fmt"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/target/index"
	"github.com/redoubt-dr/redoubt/target/peers"
	"github.com/redoubt-dr/redoubt/target/segment"
)

// methodSalvage reads the good parts of a shard.
const methodSalvage = "target.salvage" // salvageRequest -> gapsAnswer, bytes of the shard

type salvageRequest struct {
	readRequest
	K uint8 // of the segment's code
}

type gapsAnswer struct{ Gaps []redoubt.Extent }

// combine returns a range of shard want from the good parts of all shards that avoid allows. lost
// reports that the read would fail even if every unseen shard were intact.
func (s *Site) combine(ctx context.Context, sr index.Series, sg *catalog.Segment, want int, off, n uint32, avoid func(int) bool) (_ []byte, lost bool, _ error) {
	enough := func(st *stripes) bool { return len(st.unrecoverable(want)) == 0 }
	st, unseen := s.readStripes(ctx, sr, sg, readRequest{Off: off, N: n}, avoid, enough)
	if gaps := st.unrecoverable(want); len(gaps) > 0 {
		s.forgetLoss(sr, sg)
		for _, i := range unseen {
			st.set(i, nil, nil)
		}
		return nil, !enough(st), fmt.Errorf("the byte range %s of shard %d is intact in too few shards: %w", gaps[0], want, redoubt.ErrUnavailable)
	}
	data, err := st.fill(s.Coders, want)
	return data, false, err
}

// Restore returns as much of shard want as the good parts of all shards allow; the rest is in its
// Gaps. It verifies the whole delta if all of that is left.
func (s *Site) Restore(ctx context.Context, sr index.Series, sg *catalog.Segment, want int) (*segment.Shard, error) {
	head, err := s.Head(ctx, sr, sg)
	if err != nil {
		return nil, err
	}
	down := func(i int) bool { return !s.o.Peers.Answers(sg.Nodes[i]) }
	st, _ := s.readStripes(ctx, sr, sg, readRequest{N: sg.ShardSize, Repair: true}, down, func(*stripes) bool { return false })
	if len(st.lost(sg)) == 0 {
		var enc []byte
		for i := range int(sg.K) {
			b, err := st.fill(s.Coders, i)
			if err != nil {
				return nil, err
			}
			enc = append(enc, b...)
		}
		if redoubt.Checksum(enc[:sg.Size]) != sg.CRC {
			return nil, fmt.Errorf("segment %s does not match its checksum: %w", SegmentName(sr, sg.Ordinal), redoubt.ErrCorrupt)
		}
	}
	data, err := st.fill(s.Coders, want)
	return &segment.Shard{ID: ID(sr, sg, want), K: sg.K, M: sg.M, Size: sg.Size, Head: head.Encoded(), Data: data, Gaps: st.unrecoverable(want)}, err
}

// readStripes reads the good parts of a range from all nodes at once, until there are enough. If there
// are not, unseen lists the shards that may exist, but were avoided or could not be fetched.
func (s *Site) readStripes(ctx context.Context, sr index.Series, sg *catalog.Segment, r readRequest, avoid func(int) bool, enough func(*stripes) bool) (_ *stripes, unseen []int) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type answer struct {
		i    int
		data []byte
		gaps []redoubt.Extent
		err  error
	}
	st := newStripes(sg.K, sg.M, r.Off, r.N)
	answers, asked := make(chan answer, len(sg.Nodes)), 0
	for i := range sg.Nodes {
		if avoid != nil && avoid(i) {
			unseen = append(unseen, i)
			continue
		}
		asked++
		go func() {
			data, gaps, err := s.salvage(ctx, sr, sg, i, r)
			answers <- answer{i, data, gaps, err}
		}()
	}
	for ; asked > 0 && !enough(st); asked-- {
		if a := <-answers; a.err == nil {
			st.set(a.i, a.data, a.gaps)
		} else if s.mayHave(sg.Nodes[a.i], a.err) {
			unseen = append(unseen, a.i)
		}
	}
	return st, unseen
}

// salvage returns a range of shard i with its gaps.
func (s *Site) salvage(ctx context.Context, sr index.Series, sg *catalog.Segment, i int, r readRequest) ([]byte, []redoubt.Extent, error) {
	r.ID = ID(sr, sg, i)
	request := salvageRequest{r, sg.K}
	if sg.Nodes[i] == s.o.Self {
		return s.salvageHere(&request)
	}
	call := s.o.Peers.Read
	if r.Repair {
		call = func(ctx context.Context, n redoubt.NodeID, method string, body []byte) ([]byte, error) {
			return s.o.Peers.Call(ctx, n, method, body) // without the time limit of a read
		}
	}
	b, err := call(ctx, sg.Nodes[i], methodSalvage, peers.Encode(request))
	var a gapsAnswer
	if err == nil {
		b, err = peers.Decode(b, &a)
	}
	if err == nil && len(b) != int(r.N) {
		err = fmt.Errorf("the node returned %d bytes of the shard instead of %d: %w", len(b), r.N, redoubt.ErrCorrupt)
	}
	return b, a.Gaps, err
}

func (s *Site) serveSalvage(ctx context.Context, body []byte) ([]byte, error) {
	var r salvageRequest
	if _, err := peers.Decode(body, &r); err != nil {
		return nil, err
	}
	if r.Repair {
		release, err := s.o.Help(ctx, int64(r.N))
		if err != nil {
			return nil, err
		}
		defer release()
	}
	data, gaps, err := s.salvageHere(&r)
	return append(peers.Encode(gapsAnswer{gaps}), data...), err
}

func (s *Site) salvageHere(r *salvageRequest) ([]byte, []redoubt.Extent, error) {
	// What is computed from parts cannot be verified as a whole, so such a shard would spoil it.
	if info, err := s.o.Log.Info(r.ID); err == nil && info.K != r.K {
		return nil, nil, fmt.Errorf("the shard was split with another code than the segment: %w", redoubt.ErrCorrupt)
	}
	data, gaps, err := s.o.Log.Salvage(r.ID, r.Off, r.N)
	if err != nil || len(gaps) == 0 {
		return data, nil, err
	}
	s.noticeRot(r.ID, fmt.Errorf("the byte range %s does not match its checksums: %w", gaps[0], redoubt.ErrCorrupt))
	start, gaps := s.fillFromHead(r.ID, gaps)
	copy(data, start[min(int(r.Off), len(start)):])
	return data, gaps, nil
}

// fillFromHead uses that the first shard begins with the head, of which its record has another copy.
// It returns the whole chunks that this copy supplies, and the gaps that remain.
func (s *Site) fillFromHead(id segment.ID, gaps []redoubt.Extent) (start []byte, rest []redoubt.Extent) {
	const chunk = 4096
	info, err := s.o.Log.Info(id)
	n := uint64(min(info.HeadLen, info.ShardLen)) / chunk * chunk
	if first := id.Shard == 0 || info.K == 1; err != nil || !first || len(gaps) == 0 || gaps[0].Off >= n {
		return nil, gaps
	}
	head, err := s.o.Log.SalvageHead(id)
	if err != nil {
		return nil, gaps
	}
	return head[:n], coveredBy(2, gaps, []redoubt.Extent{{Off: n, Len: uint64(info.ShardLen) - n}})
}
