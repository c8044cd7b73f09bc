package shards

import (
	"context"
	"errors"
	"fmt"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/secret"
	"github.com/redoubt-dr/redoubt/ship"
	"github.com/redoubt-dr/redoubt/target/index"
	"github.com/redoubt-dr/redoubt/target/peers"
	"github.com/redoubt-dr/redoubt/target/segment"
)

// Head returns the parsed head of a segment, from memory, this node's shard log
// or a peer; if all copies are gone, from the shards. It is shared: nobody changes it.
func (s *Site) Head(ctx context.Context, sr index.Series, sg *catalog.Segment) (*ship.Delta, error) {
	return s.heads.Load(headKey{sr, sg.Ordinal, sg.CRC}, func() (*ship.Delta, int64, error) {
		d, err := s.fetchHead(ctx, sr, sg)
		if err != nil {
			return nil, 0, err
		}
		return d, int64(d.HeadLen()) + int64(len(d.Entries))*72 + 256, nil
	})
}

// ErrHeadLost means that all members have answered, and none has a good copy of a segment's head.
var ErrHeadLost = errors.New("no copy is left")

func (s *Site) fetchHead(ctx context.Context, sr index.Series, sg *catalog.Segment) (*ship.Delta, error) {
	var last error
	answered := true // Every member has reported its copies as missing or damaged.
	note := func(id redoubt.NodeID, err error) { answered = answered && !s.mayHave(id, err) }
	var startErr error // of the copy with which the delta begins
	try := func(b []byte, err error) *ship.Delta {
		if err == nil {
			var d *ship.Delta
			if d, err = parseHead(b, sr, sg); err == nil {
				return d
			}
		}
		last = err
		return nil
	}
	for i, n := range sg.Nodes {
		if n == s.o.Self {
			if d := try(s.headHere(ID(sr, sg, i))); d != nil {
				return d, nil
			}
			note(n, last)
		}
	}
	asked := make([]bool, len(sg.Nodes))
	for _, wantUp := range []bool{true, false} {
		for i, n := range sg.Nodes {
			due := s.o.Peers.Answers(n) == wantUp || !wantUp && !asked[i] // It may have returned between the rounds.
			if n == s.o.Self || !due || ctx.Err() != nil {
				continue
			}
			asked[i] = true
			if d := try(s.peerHead(ctx, sr, sg, i)); d != nil {
				return d, nil
			}
			note(n, last)
		}
		if wantUp {
			b, err := s.ReadRange(ctx, sr, sg, 0, sg.HeadLen, nil)
			if d := try(b, err); d != nil {
				return d, nil
			}
			startErr = last
		}
	}
	for i, n := range sg.Nodes {
		if n != s.o.Self && !s.o.Peers.Answers(n) {
			note(n, redoubt.ErrUnavailable)
			continue
		}
		if b, err := s.readSalvagedHead(ctx, sr, sg, i); err != nil {
			note(n, err)
		} else if d := try(b, nil); d != nil {
			return d, nil
		}
	}
	err, hint := s.asUnavailable(sr, sg, last), readHint(last, "check that enough nodes are running: redoubt node list")
	if answered && sg.Stored == 0 && ctx.Err() == nil && s.startIsLost(ctx, sr, sg) {
		err, hint = fmt.Errorf("%w: %w", ErrHeadLost, err), "redoubt points marks the recovery points that lack data"
	}
	cause := s.unreachable(sg, err)
	if answered && ctx.Err() == nil && !redoubt.IsUnreachable(startErr) {
		cause = s.lostIfCurrent(ctx, sr, sg, err)
	}
	return nil, &redoubt.Error{Op: "read the table of writes of segment", Object: SegmentName(sr, sg.Ordinal), Err: cause, Hint: hint}
}

// startIsLost reports whether the copy of the head with which the delta begins is lost for certain.
func (s *Site) startIsLost(ctx context.Context, sr index.Series, sg *catalog.Segment) bool {
	loss, err := s.Loss(ctx, sr, sg)
	return err == nil && loss.Certain && len(loss.Ranges) > 0 && loss.Ranges[0].Off < uint64(sg.HeadLen)
}

// readHint returns the hint for a failed read: the usual one, unless a node lacks the encryption key.
func readHint(err error, usual string) string {
	if errors.Is(err, secret.ErrNoKey) {
		return "the data is intact, but nodes lack the site's keys; to see how they get them back, run: redoubt key status"
	}
	return usual
}

// headHere returns the head that this node has stored beside a shard, even if the record's header is damaged.
func (s *Site) headHere(id segment.ID) ([]byte, error) {
	b, err := s.o.Log.ReadHead(id)
	if s.noticeRot(id, err); segment.IsDamage(err) {
		return s.o.Log.SalvageHead(id)
	}
	return b, err
}

// peerHead returns the head that another node has stored beside shard i.
func (s *Site) peerHead(ctx context.Context, sr index.Series, sg *catalog.Segment, i int) ([]byte, error) {
	return s.o.Peers.Read(ctx, sg.Nodes[i], methodHead, peers.Encode(readRequest{ID: ID(sr, sg, i)}))
}

// parseHead parses a head and checks that it is the segment's.
func parseHead(b []byte, sr index.Series, sg *catalog.Segment) (*ship.Delta, error) {
	d, err := ship.ParseStoredHead(b)
	if err != nil {
		return nil, err
	}
	sameEpoch := d.IsPack() == catalog.IsPackEpoch(sg.Epoch) && (d.IsPack() || d.Epoch == sg.Epoch) // A pack's head names its line.
	if d.Group != sr.Group || !sameEpoch || d.First != sg.First || d.Last != sg.Last || d.Size() != int(sg.Size) {
		return nil, fmt.Errorf("the table of writes belongs to a different segment: %w", redoubt.ErrCorrupt)
	}
	return d, nil
}

// Entry is what the index knows of an entry of a head.
func Entry(e *ship.Entry) index.Entry {
	return index.Entry{LSN: e.LSN, Disk: e.Disk, Extent: e.Extent, Zero: e.Kind.Zeroes(), Block: e.Block, BlockOff: e.BlockOff, CRC: e.CRC}
}
