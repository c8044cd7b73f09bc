// Package throttle holds work to a rate in bytes a second: a sender's link, comparisons,
// hydration and, through target/pace, repair and scrub.
//
// A Limiter is no token bucket. Idle time earns no burst, which would hit the disks
// that the limit protects; and a piece of any size passes, at the cost of the next one.
package throttle

import (
	"context"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt/internal/base/uptime"
)

// Limiter gives pieces of work their turns. The zero value is ready for use;
// several goroutines may wait at once, and share the rate.
type Limiter struct {
	mu   sync.Mutex
	next time.Time // when the next piece may pass
}

// Wait returns when a piece of n bytes may pass, or with the cause of ctx. The next
// piece waits for as long as these bytes take at perSecond; 0 or less is no limit.
func (l *Limiter) Wait(ctx context.Context, n, perSecond int64) error {
	if perSecond > 0 {
		if d := l.reserve(time.Duration(float64(n) / float64(perSecond) * float64(time.Second))); d > 0 {
			return uptime.Sleep(ctx, d)
		}
	}
	return context.Cause(ctx)
}

// reserve takes the next turn, which lasts d, and returns the time until it begins.
func (l *Limiter) reserve(d time.Duration) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	wait := max(0, l.next.Sub(now))
	l.next = now.Add(wait + d)
	return wait
}
