// Package bell wakes a goroutine that waits for work.
package bell

import (
	"context"
	"time"
)

// Bell wakes one goroutine, now or when it next waits. Several rings count as one.
type Bell chan struct{}

// New returns a bell that has not been rung.
func New() Bell { return make(Bell, 1) }

// Ring never blocks.
func (b Bell) Ring() {
	select {
	case b <- struct{}{}:
	default:
	}
}

// Wait returns after a ring or a tick, which may be nil. It reports false if ctx is done.
func (b Bell) Wait(ctx context.Context, tick <-chan time.Time) bool {
	select {
	case <-b:
	case <-tick:
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}
