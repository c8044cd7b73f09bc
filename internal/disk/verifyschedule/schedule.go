// Package verifyschedule decides when a writer verifies its disks, how fast it reads, and when it
// retries. Hosts and the production disks at the secondary site follow the same rules:
//
//   - A periodic pass begins once in each period and is spread over at most half of it.
//   - An urgent pass runs at full speed, and replaces a periodic pass that is under way.
//   - A failed pass is retried after a growing delay.
//
// The package reads no clock and stores nothing.
package verifyschedule

import (
	"sync"
	"time"
)

// Idle is the wait that Next returns if no pass is planned. Callers ask again at least that often,
// which bounds the effect of a step of the clock.
const Idle = time.Minute

// State is what the next pass depends on.
type State struct {
	Every           time.Duration // the period; 0 turns periodic passes off
	Began, Finished time.Time     // of the last complete pass; zero if there is none
	UnderWay        bool          // a pass has begun and not finished
	Urgent          bool          // the disks are in doubt, or an urgent pass is under way
	NotBefore       time.Time     // no pass runs until then
}

// Next returns the time until a pass should begin or continue, and whether that pass is urgent.
func (s State) Next(now time.Time) (wait time.Duration, urgent bool) {
	clockSetBack := s.Began.After(now) || s.Finished.After(now)
	switch {
	case now.Before(s.NotBefore):
		return s.NotBefore.Sub(now), s.Urgent
	case s.Urgent:
		return 0, true
	case s.Every == 0:
		return Idle, false
	case s.UnderWay || s.Finished.IsZero() || clockSetBack:
		return 0, false
	}
	// Even a pass that was late is followed by half a period of rest.
	return max(0, s.Began.Add(s.Every).Sub(now), s.Finished.Add(s.Every/2).Sub(now)), false
}

// Retry is a delay that doubles with each failure in a row.
type Retry struct{ first, limit time.Duration }

// The delays after a failed pass.
var (
	HostRetry       = Retry{500 * time.Millisecond, 30 * time.Second} // the pass continues where it failed
	ProductionRetry = Retry{10 * time.Second, time.Hour}              // the pass begins again
	ProofRetry      = Retry{100 * time.Millisecond, 30 * time.Second} // a failback may be waiting
)

// After returns the delay after that many failures in a row, which must be at least one.
func (r Retry) After(failures int) time.Duration { return min(r.limit, r.first<<min(failures-1, 16)) }

// Allowance returns the longest pause after a part of a periodic pass that covered that share of the
// disks in the time took. A pass takes half a period, so that one that was held up still ends in time.
func Allowance(every time.Duration, share float64, took time.Duration) time.Duration {
	return max(0, time.Duration(share*float64(every/2))-took)
}

const (
	// spareRate is the bytes a second that the periodic passes of a daemon may read together
	// beyond what their periods require. It lets small disks finish early.
	spareRate = 2 << 20
	// restFactor is how many times as long as a part took a periodic pass pauses, if its period allows.
	// The bytes read do not show what a part costs on a busy computer, or at the other site.
	restFactor = 40
)

// Pacer shares the spare rate among the periodic passes of a daemon. The zero value is ready, and
// safe for concurrent use.
type Pacer struct {
	mu        sync.Mutex
	spareUsed time.Time // spareRate is used up until then
}

// Pause returns how long a periodic pass waits after a part that read cost bytes in the time took:
// at most allowed, and less if there is spare rate.
func (p *Pacer) Pause(now time.Time, cost uint64, took, allowed time.Duration) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	spare := max(0, p.spareUsed.Sub(now)) + max(restFactor*took, time.Duration(float64(cost)/spareRate*float64(time.Second)))
	if spare >= allowed {
		return allowed
	}
	p.spareUsed = now.Add(spare)
	return spare
}
