package ship

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/journal"
)

// sharing is two producers of one journal, of which the test takes one step at a time.
type sharing struct {
	t                 *testing.T
	j                 *journal.Journal
	offering, reusing *producer
	written           int
}

func newSharing(t *testing.T) *sharing {
	shared := NewSharedDeltas()
	s := &sharing{t: t}
	s.offering, s.j = newProducer(t, SenderOptions{SkipCopies: true, Codec: CodecS2, Offer: shared})
	cur, err := s.j.Cursor("other", 0)
	succeeds(t, err)
	sender := NewSender(SenderOptions{Journal: s.j, Reuse: shared, Now: func() time.Time { return time.Unix(0, s.j.HeadTime()) }})
	s.reusing = &producer{x: &session{s: sender, cur: cur, ctx: s.offering.x.ctx, points: true, hello: s.offering.x.hello}, next: 1}
	t.Cleanup(s.reusing.letGo)
	shared.offer(nil, 1)
	shared.take(1)
	return s
}

func (s *sharing) write(n int) {
	for range n {
		s.written++
		appendCompressible(s.t, s.j, s.written)
	}
}

// offer builds and offers a delta, and releases it as if it had been sent.
func (s *sharing) offer() *Delta {
	out, err := s.offering.reuseOrBuild()
	succeeds(s.t, err)
	s.offering.x.s.o.Offer.offer(&out, s.offering.next)
	out.b.release()
	return out.delta
}

// expect checks the next delta of the reusing producer, and how long that waited for an offer.
func (s *sharing) expect(first, last redoubt.LSN, reused *Delta, wait time.Duration) {
	s.t.Helper()
	began := time.Now()
	out, err := s.reusing.reuseOrBuild()
	succeeds(s.t, err)
	if out.b.stored == nil {
		s.t.Fatal("the delta's memory was released before it was sent")
	}
	out.b.release()
	if d := out.delta; d.First != first || d.Last != last || reused != nil && d != reused || out.b.stored != nil {
		s.t.Fatalf("got LSNs %d to %d, want %d to %d; reused: %v; released: %v", d.First, d.Last, first, last, d == reused, out.b.stored == nil)
	}
	if took := time.Since(began); took < wait || took >= wait+offerWait { // of simulated time
		s.t.Fatalf("it took %s, want %s", took, wait)
	}
}

func TestOfferedDeltaIsAwaitedAndReused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSharing(t)
		s.write(3)
		s.expect(1, 3, s.offer(), 0)
		s.write(2)
		offered := make(chan *Delta, 1)
		time.AfterFunc(offerWait/2, func() { offered <- s.offer() })
		out, err := s.reusing.reuseOrBuild()
		if succeeds(t, err); out.delta != <-offered {
			t.Error("the delta was built twice")
		}
	})
}

func TestStalledOfferIsAwaitedOnlyOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSharing(t)
		s.write(3)
		s.expect(1, 3, nil, offerWait)
		s.write(3)
		s.expect(4, 6, nil, 0)
		s.offer()
		s.write(1)
		s.expect(7, 7, s.offer(), 0)
	})
}

func TestLaggingOfferIsNotAwaited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSharing(t)
		s.reusing.x.s.o.Now = func() time.Time { return time.Unix(0, s.j.HeadTime()).Add(2 * offerLag) }
		s.write(3)
		s.expect(1, 3, s.offer(), 0)
		s.write(3)
		s.expect(4, 6, nil, 0)
	})
}

func TestSenderThatFellBehindReusesAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSharing(t)
		var offers []*Delta
		for range mostOffered + 2 {
			s.write(1)
			offers = append(offers, s.offer())
		}
		for _, d := range offers[:mostOffered] {
			s.expect(d.First, d.Last, d, 0)
		}
		s.write(2)
		last := s.offer()
		s.expect(mostOffered+1, mostOffered+2, nil, 0)
		s.expect(last.First, last.Last, last, 0)
	})
}

func TestDeltaThatLeavesOutARecordIsNotReused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSharing(t)
		s.write(1)
		succeeds(t, s.j.Append([]redoubt.Write{{Kind: redoubt.KindBaseline}}))
		s.offer()
		out, err := s.reusing.reuseOrBuild()
		if succeeds(t, err); out.delta.Baseline == 0 {
			t.Error("the baseline was lost")
		}
	})
}

func TestSlowLinkGetsItsOwnCompression(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSharing(t)
		s.reusing.x.s.meter.wrote(meterWindow, time.Second)
		s.write(3)
		s.offer()
		out, err := s.reusing.reuseOrBuild()
		if succeeds(t, err); out.delta.blocks[0].Codec != CodecZstd || len(s.reusing.x.s.o.Reuse.offered) > 0 {
			t.Errorf("the codec is %s, and %d offers are kept", out.delta.blocks[0].Codec, len(s.reusing.x.s.o.Reuse.offered))
		}
	})
}

// Both connections are cut at random bytes, and each receiver gets every write once, in order.
func TestSharingSendersWithCutConnections(t *testing.T) {
	w, rng, shared := newWorld(t), seed(t), NewSharedDeltas()
	j := w.journal(redoubt.Position{Epoch: 1})
	var receivers []*recorder
	for _, name := range []string{"offering", "reusing"} {
		rec, lives := newRecorder(t), seed(t)
		o := w.options(j, newProxy(t, w.receive(rec, name), func() int64 { return 5000 + lives.Int64N(4<<20) }).addr())
		if o.Cursor, o.Reuse = name, shared; name == "offering" {
			o.Offer, o.Reuse, o.SkipCopies, o.Codec = shared, nil, true, CodecS2
		}
		_, err := j.Cursor(name, 0)
		succeeds(t, err)
		w.run(o)
		receivers = append(receivers, rec)
	}
	var want []redoubt.Write
	for range 8 {
		want = append(want, fill(t, rng, j, 200, 16384)...)
		for _, rec := range receivers {
			rec.awaitLSN(j.Head().LSN)
		}
	}
	for _, rec := range receivers {
		rec.change(func() { sameWrites(t, rec.writes, normal(want)) })
	}
}
