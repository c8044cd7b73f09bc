// Package uptime reads the one clock that nobody can set and that goes on while the
// host sleeps, and waits.
package uptime

import (
	"context"
	"iter"
	"time"

	"golang.org/x/sys/unix"
)

// Now returns for how long the host has been up, sleep included. Time during which a
// virtual machine was paused is not: its host stops all of its clocks.
func Now() time.Duration {
	var t unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &t); err != nil {
		panic(err) // since Linux 2.6.39
	}
	return time.Duration(t.Nano())
}

// Sleep waits for d, or until ctx is over: then it returns the cause.
func Sleep(ctx context.Context, d time.Duration) error {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// NowAndEvery yields the numbers from 1: the first at once, even if ctx is over, and then one for
// each tick of a time.Ticker until ctx is over.
func NowAndEvery(ctx context.Context, interval time.Duration) iter.Seq[int] {
	return func(yield func(int) bool) {
		tick := time.NewTicker(interval)
		defer tick.Stop()
		for n := 1; yield(n); n++ {
			select {
			case <-ctx.Done():
				return
			case <-tick.C:
			}
		}
	}
}

// Every is like NowAndEvery, but waits for a tick before it yields the first number.
func Every(ctx context.Context, interval time.Duration) iter.Seq[int] {
	return skipFirst(NowAndEvery(ctx, interval))
}

func skipFirst(ticks iter.Seq[int]) iter.Seq[int] {
	return func(yield func(int) bool) {
		for n := range ticks {
			if n > 1 && !yield(n-1) {
				return
			}
		}
	}
}
