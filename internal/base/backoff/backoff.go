// Package backoff computes the growing delays between attempts of an operation.
package backoff

import (
	"context"
	"time"

	"github.com/redoubt-dr/redoubt/internal/base/uptime"
)

// Delay starts at Min and doubles after each use, up to Max. It is not safe for
// concurrent use.
type Delay struct {
	Min, Max time.Duration
	next     time.Duration
}

// Next returns the delay before the next attempt.
func (d *Delay) Next() time.Duration {
	delay := max(d.next, d.Min)
	d.next = min(2*delay, d.Max)
	return delay
}

// Wait sleeps for the next delay. If ctx ends first, it returns the cause.
func (d *Delay) Wait(ctx context.Context) error { return uptime.Sleep(ctx, d.Next()) }

// Reset starts at Min again.
func (d *Delay) Reset() { d.next = 0 }
