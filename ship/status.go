package ship

import (
	"context"
	"errors"
	"time"

	"github.com/redoubt-dr/redoubt"
)

// SenderStatus is a snapshot of a Sender.
type SenderStatus struct {
	Connected bool
	Peer      string           // address of the receiver, or the one tried last
	Acked     redoubt.Position // everything up to here is safe at the receiver
	Whole     redoubt.LSN      // everything up to here is fully redundant there; Acked's if it is not asked
	Baseline  redoubt.LSN      // the receiver has no point before it; 0: not known yet
	Kept      int64            // bytes of the journal kept for what is acked and not whole
	GaveUp    redoubt.LSN      // up to here they were let go for want of room; 0 if none were
	Head      redoubt.Position // the journal's
	LagWrites uint64           // writes after Acked
	LagTime   time.Duration    // age of the oldest write that is not acked, as far as known
	InFlight  int              // deltas shipped and not acked
	Gap       bool             // the receiver knows of a gap, and waits for its end
	BytesWire uint64           // encoded bytes of the deltas shipped, repetitions included
	BytesRaw  uint64           // the same before compression
	Deltas    uint64
	Connects  uint64     // streams opened since the start
	LinkRate  float64    // bytes per second that the link took lately; 0 if not known
	Codec     Codec      // in use at present
	LastError error      // of the last attempt; nil while connected
	Damage    error      // why the next records cannot be read; nil again once a later one is acknowledged
	Heard     time.Time  // when the receiver said something last; zero: not since the start
	Troubles  []Trouble  // of the receiver's site, as it said last
	Way       *WayStatus // nil without SenderOptions.Way; do not change it
}

// Status returns a snapshot. It may be called at any time.
func (s *Sender) Status() SenderStatus {
	codec, rate := s.meter.state()
	head := s.o.Journal.Head()
	s.mu.Lock()
	defer s.mu.Unlock()
	st := s.st
	st.Head, st.Codec, st.LinkRate = head, codec, rate
	st.InFlight = len(s.inflight)
	if s.way != nil {
		st.Way = s.way.status.Load()
	}
	if st.Whole = st.Acked.LSN; s.keep != nil {
		st.Whole, st.Kept, st.GaveUp = s.keep.status(st.Acked.LSN)
	}
	if head.LSN > st.Acked.LSN {
		st.LagWrites = uint64(head.LSN - st.Acked.LSN)
		oldest := s.ackedTime
		if len(s.inflight) > 0 {
			oldest = s.inflight[0].firstTime
		}
		if oldest > 0 {
			st.LagTime = s.o.Now().Sub(time.Unix(0, oldest))
			if st.LagTime < 0 { // of a clock that was ahead: it waits since the last ack, at the most
				st.LagTime = time.Since(s.ackedAt)
			}
		}
	}
	return st
}

func (s *Sender) update(fn func(st *SenderStatus)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	fn(&s.st)
}

// noteContact notes that the receiver has said something.
func (s *Sender) noteContact() {
	now := s.o.Now()
	s.update(func(st *SenderStatus) { st.Heard = now })
}

// IsUndecided reports whether err is what a receiver has answered: that it cannot say yet.
func IsUndecided(err error) bool {
	var said *redoubt.RemoteError
	return errors.As(err, &said) && errors.Is(err, redoubt.ErrUnavailable)
}

// IsRefusal reports whether err is what a receiver has answered, and not that it
// could not be reached or was not ready.
func IsRefusal(err error) bool {
	var said *redoubt.RemoteError
	if errors.Is(err, redoubt.ErrDenied) {
		return true
	}
	notReady := errors.Is(err, redoubt.ErrUnavailable) || errors.Is(err, redoubt.ErrClosed)
	interrupted := errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded)
	return errors.As(err, &said) && !notReady && !interrupted
}
