package throttle

import (
	"context"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt/internal/base/uptime"
)

const (
	// burst is how much idle time a Bucket saves up: enough to make up for a taker that
	// wakes late, or that has waited at another Bucket.
	burst = 200 * time.Millisecond
	// lookAgain is how often a taker that waits asks for the rate.
	lookAgain = 100 * time.Millisecond
)

// Bucket is a token bucket for a rate that changes while takers wait. They are served
// in turn. It may be used concurrently.
type Bucket struct {
	turn   chan struct{} // holds one while a taker uses tokens and at
	tokens float64       // bytes; below 0: a debt
	at     time.Time

	mu  sync.Mutex
	use Use
}

// Use says what is asked of a Bucket.
type Use struct {
	Taken  int64         // bytes so far
	Takers int           // at present
	Waited time.Time     // when one had to wait last
	Busy   time.Duration // for how long one has waited, so far
}

// NewBucket returns a full bucket.
func NewBucket() *Bucket { return &Bucket{turn: make(chan struct{}, 1)} }

// Take returns when n bytes may pass, or with the cause of ctx. They pass as soon as
// those before them are paid for. rate gives the bytes a second; 0 is no limit.
func (b *Bucket) Take(ctx context.Context, n int64, rate func() int64) error {
	if rate() <= 0 {
		return nil
	}
	b.note(func(u *Use) { u.Takers++ })
	defer b.note(func(u *Use) { u.Takers-- })
	select {
	case b.turn <- struct{}{}:
		defer func() { <-b.turn }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	for r := float64(rate()); r > 0; r = float64(rate()) {
		now := time.Now()
		b.tokens, b.at = min(b.tokens+r*now.Sub(b.at).Seconds(), r*burst.Seconds()), now
		if b.tokens > -1 {
			b.tokens -= float64(n)
			b.note(func(u *Use) { u.Taken += n })
			break
		}
		b.note(func(u *Use) { u.Waited = now })
		if err := uptime.Sleep(ctx, min(lookAgain, time.Duration(-b.tokens/r*float64(time.Second))+1)); err != nil {
			return err
		}
		b.note(func(u *Use) { u.Busy += time.Since(now) })
	}
	return nil
}

// Use returns a snapshot.
func (b *Bucket) Use() (now Use) {
	b.note(func(u *Use) { now = *u })
	return now
}

func (b *Bucket) note(fn func(*Use)) {
	b.mu.Lock()
	defer b.mu.Unlock()
	fn(&b.use)
}
