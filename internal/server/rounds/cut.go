package rounds

import (
	"context"
	"errors"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/disk/capture"
	"github.com/redoubt-dr/redoubt/internal/server"
	"github.com/redoubt-dr/redoubt/internal/server/hold"
)

const (
	// cutTime is how long a copy, comparison or verification may delay the next cut.
	cutTime = 3 * time.Second
	// readers is how many reads a round has in flight.
	readers = 16
	// minRounds are tried whatever the patience, because the first few rounds only catch up.
	minRounds = 4
	// shortestRound keeps rounds from using a whole core while a block is written without a pause.
	shortestRound = time.Millisecond
	// After a hold, the server's writes are left alone for holdRest times as long.
	holdRest = 20
	// holdTries is how often a cut asks for a hold that is refused because of unflushed data.
	holdTries = 3
)

// cut implements capture.Cut and capture.LiveCut.
type cut struct {
	machine *Machine
	names   []string
	views   map[string]*view
	number  uint64
	id      string
	began   time.Time // just before the instant of the last round
	yield   <-chan struct{}
}

// outcome is how a round has ended.
type outcome int

const (
	passed outcome = iota
	disturbed
	tooLarge // nothing was read, because the changes do not fit into the memory
)

// converge runs rounds until one passes, or it is not worth trying further. That is no error: the
// blocks that have not passed are read and checked again when the caller asks for them.
func (c *cut) converge(ctx context.Context) error {
	m := c.machine
	c.retryBadBlocks()
	for try, patience := 1, m.Patience; ; try, patience = try+1, 0 {
		result, err := c.repeat(ctx, minRounds, time.Now().Add(patience))
		if err != nil || result != disturbed || m.HoldLimit == nil {
			return err
		}
		limit, began := m.HoldLimit(), time.Now()
		if wouldFit := 2*began.Sub(c.began) < limit; !wouldFit || began.Before(m.nextHold) {
			return nil
		}
		release, err := m.Hold(ctx, c.busyDevices(), limit)
		if errors.Is(err, hold.ErrUnflushed) && try < holdTries {
			continue // the next rounds read what has been flushed
		} else if err != nil {
			m.nextHold = time.Now().Add(holdRest * limit) // the next cuts go on copying without one
			return err
		}
		result, err = c.repeat(ctx, 1, time.Now().Add(limit))
		_ = release() // if the hold has ended early, the check has noticed what that let through
		m.nextHold, m.holdFailed = time.Now().Add(holdRest*min(limit, time.Since(began))), result == disturbed
		return err
	}
}

// busyDevices returns the disks to hold: those that have failed at least half as many rounds as the worst.
// If the last hold was not enough, it returns all that have failed a round.
func (c *cut) busyDevices() (devices []string) {
	most := 0
	for _, v := range c.views {
		most = max(most, v.failures)
	}
	for _, d := range c.machine.layout {
		if n := c.views[d.Name].failures; 2*n >= most || n > 0 && c.machine.holdFailed {
			devices = append(devices, d.Device)
		}
	}
	return devices
}

// repeat runs rounds for as long as they are disturbed: at least n, and then until the deadline.
func (c *cut) repeat(ctx context.Context, n int, deadline time.Time) (outcome, error) {
	for ; ; n-- {
		result, err := c.round()
		if over := n <= 1 && !time.Now().Before(deadline); err != nil || result != disturbed || over {
			return result, err
		}
		if err := uptime.Sleep(ctx, shortestRound-time.Since(c.began)); err != nil {
			return result, err
		}
	}
}

func (c *cut) round() (outcome, error) {
	c.began = time.Now()
	if err := c.machine.Tracker.Begin(c.noteWrite); err != nil {
		return disturbed, err
	}
	size := uint64(0)
	for _, v := range c.views {
		size += v.changed.GetCardinality() * server.BlockSize
	}
	if size > c.machine.Memory {
		return tooLarge, nil
	}
	var reads errgroup.Group
	reads.SetLimit(readers)
	for _, v := range c.views {
		for _, e := range v.staleRuns() {
			reads.Go(func() error { return v.load(e) })
		}
	}
	result, err := passed, reads.Wait()
	for _, v := range c.views {
		if !v.stale.IsEmpty() {
			result = disturbed
			v.failures++
		}
	}
	return result, err
}

func (c *cut) noteWrite(disk string, e redoubt.Extent) {
	if v := c.views[disk]; v != nil && v.known {
		v.noteWrite(e)
	}
}

func (c *cut) ID() string             { return c.id }
func (c *cut) Time() time.Time        { return c.began }
func (c *cut) Yield() <-chan struct{} { return c.yield }

// Check also stores the bad blocks, because the caller makes a recovery point only after it.
func (c *cut) Check() error {
	return errors.Join(c.machine.checkTracked(c.names), c.machine.Bad.store())
}

func (c *cut) Saved() {
	c.machine.Tracker.Release(c.number)
	c.machine.Bad.forgetRead()
	_ = c.machine.Bad.store() // the next Check tries again
}

func (c *cut) Disk(name string) capture.View {
	if v := c.views[name]; v != nil {
		return v
	}
	return nil
}

func (c *cut) Inexact(fn func(disk string, e redoubt.Extent)) {
	for name, v := range c.views {
		v.mu.Lock()
		v.each(&v.inexact, func(e redoubt.Extent) { fn(name, e) })
		v.mu.Unlock()
	}
}

func (c *cut) Close() (err error) {
	for _, v := range c.views {
		err = errors.Join(err, v.device.Close())
	}
	return err
}
