package uptime

import (
	"context"
	"iter"
	"time"
)

// Waking a sleeping process costs far more than a typical background check does. So loops that run
// for as long as the daemon does take their ticks from one grid on the wall clock. They then share
// a wake-up, also with the periodic calls of other nodes whose clocks agree. Setting the clock only
// shifts the grid: no wait is ever longer than its interval.

// UntilTick returns the time until the next aligned tick of a loop with this interval. The result
// is positive and at most interval. Intervals of up to a second tick at their multiples, and longer
// ones at the last whole second within the interval.
func UntilTick(interval time.Duration) time.Duration {
	grid := min(interval, time.Second)
	end := time.Duration(time.Now().UnixNano()) + interval
	return interval - (end%grid+grid)%grid
}

// NowAndAligned is like NowAndEvery, but its ticks are those of UntilTick.
func NowAndAligned(ctx context.Context, interval time.Duration) iter.Seq[int] {
	return func(yield func(int) bool) {
		tick := time.NewTimer(UntilTick(interval))
		defer tick.Stop()
		for n := 1; yield(n); n++ {
			select {
			case <-ctx.Done():
				return
			case <-tick.C:
				tick.Reset(UntilTick(interval))
			}
		}
	}
}

// Aligned is like Every, but its ticks are those of UntilTick, so the first may come early.
func Aligned(ctx context.Context, interval time.Duration) iter.Seq[int] {
	return skipFirst(NowAndAligned(ctx, interval))
}

// AlignedTicks sends the time at each tick of Aligned. Like a time.Ticker, it drops ticks for a slow receiver.
func AlignedTicks(ctx context.Context, interval time.Duration) <-chan time.Time {
	ticks := make(chan time.Time, 1)
	go func() {
		for range Aligned(ctx, interval) {
			select {
			case ticks <- time.Now():
			default:
			}
		}
	}()
	return ticks
}
