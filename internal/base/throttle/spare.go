package throttle

import (
	"context"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/redoubt-dr/redoubt/internal/base/uptime"
)

const (
	// spareReads is how many reads a Spare lets run at once. Each may also keep a processor busy.
	spareReads = 4
	// spareCycle is about the time from one pause to the next, and the longest pause.
	spareCycle = time.Second
	// shortestPause is long enough for the kernel's counters, which advance in steps of up to 10 ms.
	shortestPause = 50 * time.Millisecond
	// However busy the computer is, reads get leastShare of the time, and leastRate bytes a second.
	leastShare = 1.0 / 8
	leastRate  = 16 << 20
	// A read no longer counts after hungAfter, so that failing storage does not stop the reads of other storage.
	hungAfter = 2 * time.Second
)

// Spare lets reads that can wait use what a computer has to spare. It pauses all of them about once a
// second, and measures meanwhile how busy other work keeps the disks and processors. That decides what
// share of the time the reads get. A share of time needs no knowledge of the storage's speed, and
// bounds the harm to other work whichever resource they compete for. It may be used concurrently.
type Spare struct {
	usage func() Usage
	slots *semaphore.Weighted

	turn   chan struct{} // held by the caller that is admitted next; it guards the following
	began  time.Time     // when the last pause ended
	budget time.Duration // for how long reads may run until the next pause
	bytes  int64         // admitted since began

	mu      sync.Mutex
	running int
	counted time.Time     // worked is up to date until then
	worked  time.Duration // for how long at least one read has run since began
}

// NewSpare returns a Spare that judges the computer by usage, such as ReadUsage.
func NewSpare(usage func() Usage) *Spare {
	return &Spare{usage: usage, slots: semaphore.NewWeighted(spareReads), turn: make(chan struct{}, 1)}
}

// Begin returns when a read of n bytes may start. Callers take turns, and call end after the read.
func (s *Spare) Begin(ctx context.Context, n int64) (end func(), err error) {
	select {
	case s.turn <- struct{}{}:
		defer func() { <-s.turn }()
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	if s.rested() { // The last measurement says nothing about the present.
		s.restart(leastShare)
	}
	if err := s.slots.Acquire(ctx, 1); err != nil {
		return nil, err
	}
	if s.count(0) >= s.budget {
		if err := s.pause(ctx); err != nil {
			s.slots.Release(1)
			return nil, err
		}
	}
	s.count(1)
	s.bytes += n
	release := sync.OnceFunc(func() {
		s.count(-1)
		s.slots.Release(1)
	})
	hung := time.AfterFunc(hungAfter, release)
	return func() {
		hung.Stop()
		release()
	}, nil
}

// rested reports whether no read has run for a cycle.
func (s *Spare) rested() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.running == 0 && time.Since(s.counted) > spareCycle
}

// restart begins a cycle in which reads get this share of the time. None is running.
func (s *Spare) restart(share float64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.began, s.budget, s.bytes = time.Now(), time.Duration(share*float64(spareCycle)), 0
	s.counted, s.worked = s.began, 0
}

// count changes the number of running reads, and returns the time worked so far.
func (s *Spare) count(change int) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	if s.running > 0 {
		s.worked += now.Sub(s.counted)
	}
	s.running, s.counted = s.running+change, now
	return s.worked
}

// pause waits for the running reads, and then until their time is within the share that is spare.
// It measures again as it goes, so that a brief burst of other work does not cause a long pause.
// The caller has the turn, and one slot.
func (s *Spare) pause(ctx context.Context) error {
	if err := s.slots.Acquire(ctx, spareReads-1); err != nil {
		return err
	}
	defer s.slots.Release(spareReads - 1)
	worked, start, before := s.count(0), time.Now(), s.usage()
	atLeastRate := time.Duration(float64(s.bytes) / leastRate * float64(time.Second))
	share := leastShare
	for wait := shortestPause; wait > 0; {
		if err := uptime.Sleep(ctx, wait); err != nil {
			return err
		}
		paused := time.Since(start)
		share = max(leastShare, s.usage().spareSince(before, paused))
		period := min(time.Duration(float64(worked)/share), atLeastRate)
		wait = min(period-time.Since(s.began), paused, spareCycle-paused)
	}
	s.restart(share)
	return nil
}
