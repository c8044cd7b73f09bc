package ship

import (
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/bell"
)

const (
	// mostOffered is how many deltas wait to be reused. Later ones are not offered.
	mostOffered = 4
	// The reusing Sender builds its own delta after waiting for offerWait, or at once if the writes
	// of the last one were older than offerLag. So a slow receiver does not hold up the other one.
	offerWait = 500 * time.Millisecond
	offerLag  = 5 * time.Second
)

// SharedDeltas lets two Senders of one journal read and encode each write once. One offers what it
// builds, and never waits for the other. The other reuses that as long as it keeps up.
type SharedDeltas struct {
	changed bell.Bell

	mu      sync.Mutex
	next    redoubt.LSN // where the next offer begins; 0 while the offering Sender is not connected
	wanted  bool
	offered []parcel // in order, but possibly with gaps
}

// NewSharedDeltas returns the value for SenderOptions.Offer of one Sender and Reuse of another.
func NewSharedDeltas() *SharedDeltas { return &SharedDeltas{changed: bell.New()} }

// offer records where the next delta will begin. p, if not nil, is the one before it.
func (sh *SharedDeltas) offer(p *parcel, next redoubt.LSN) {
	if sh == nil {
		return
	}
	sh.mu.Lock()
	defer sh.mu.Unlock()
	if p == nil {
		sh.discard(len(sh.offered))
	} else if sh.wanted && len(sh.offered) < mostOffered && hasEveryRecord(p.delta) {
		p.b.sharers.Add(1)
		sh.offered = append(sh.offered, *p)
	}
	sh.next = next
	sh.changed.Ring()
}

// hasEveryRecord is false if something was left out that another receiver may need.
func hasEveryRecord(d *Delta) bool {
	next := d.First
	for i := range d.Entries {
		if d.Entries[i].LSN == next {
			next++
		}
	}
	return next > d.Last
}

// take returns the delta that begins at from. If there is none, boundary is where the next offer
// begins, which is from itself if that delta is about to be built.
func (sh *SharedDeltas) take(from redoubt.LSN) (p parcel, boundary redoubt.LSN) {
	sh.mu.Lock()
	defer sh.mu.Unlock()
	sh.wanted = true
	for len(sh.offered) > 0 && sh.offered[0].delta.First < from {
		sh.discard(1)
	}
	if len(sh.offered) == 0 {
		return p, sh.next
	}
	if boundary = sh.offered[0].delta.First; boundary == from {
		p, sh.offered[0] = sh.offered[0], parcel{}
		sh.offered = sh.offered[1:]
	}
	return p, boundary
}

// decline stops the offers until the next take.
func (sh *SharedDeltas) decline() {
	if sh == nil {
		return
	}
	sh.mu.Lock()
	defer sh.mu.Unlock()
	sh.wanted = false
	sh.discard(len(sh.offered))
}

func (sh *SharedDeltas) discard(n int) {
	for _, p := range sh.offered[:n] {
		p.b.release()
	}
	clear(sh.offered[:n])
	sh.offered = sh.offered[n:]
}

// reuseOrBuild returns the next delta. One that it builds ends where an offered one begins.
func (p *producer) reuseOrBuild() (parcel, error) {
	s := p.x.s
	if s.o.Reuse == nil {
		return p.delta(0)
	}
	if codec, _ := s.nextDelta(); codec != CodecS2 { // A slow link needs better compression.
		s.o.Reuse.decline()
		return p.delta(0)
	}
	if err := p.awaitRecord(); err != nil {
		return parcel{}, err
	}
	timeout := time.After(offerWait)
	for patient := !p.lagging; ; {
		out, boundary := s.o.Reuse.take(p.next)
		switch {
		case out.delta != nil:
			p.letGo()
			p.next, p.last = out.delta.Last+1, time.Now()
			p.lagging = s.o.Now().Sub(time.Unix(0, out.delta.LastTime)) > offerLag
			return out, p.checkEpoch()
		case boundary != p.next || !patient:
			p.lagging = false
			return p.delta(boundary)
		}
		select {
		case <-s.o.Reuse.changed:
		case <-timeout:
			patient = false
		case <-p.x.ctx.Done():
			return parcel{}, p.x.ctx.Err()
		}
	}
}
